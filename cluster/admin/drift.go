package admin

import (
	"net/http"
	"strings"

	"github.com/holdfast-lock/holdfast/internal/monitor/drift"
)

func (h *handler) settings(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, h.cfg.Monitor.Drift())
}

func driftWarning(differences []drift.Difference) warning {
	if len(differences) == 0 {
		return warning{}
	}

	var texts []string
	for _, d := range differences {
		texts = append(texts, d.String())
	}
	return warning{"Settings differ between nodes", []string{strings.Join(texts, ", and ") + ": " + drift.Advice}}
}
