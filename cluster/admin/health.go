package admin

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/internal/web"
	"github.com/holdfast-lock/holdfast/internal/escape"
)

// check is one line of a verbose probe.
type check struct {
	name string
	err  error
}

// livez reports whether the process is making progress; a supervisor restarts it if not. A node without
// a quorum is alive, because a restart would not help it.
func (h *handler) livez(w http.ResponseWriter, r *http.Request) {
	h.probe(w, r, "not alive", h.liveness()...)
}

func (h *handler) liveness() []check {
	return []check{{"node", h.cfg.Node.Liveness()}, {"clients", h.cfg.Clients.Alive(aliveTimeout)}}
}

// Live returns nil if /livez would return 200, and otherwise the errors of the failed checks.
func (s *Server) Live() (err error) {
	for _, c := range s.h.liveness() {
		err = errors.Join(err, c.err)
	}
	return err
}

// readyz reports whether clients should be sent to this node: it is the leader, or it knows the leader
// and can redirect them.
func (h *handler) readyz(w http.ResponseWriter, r *http.Request) {
	checks := []check{{"cluster", h.cfg.Node.Ready()}, {"clients", h.cfg.Clients.Alive(aliveTimeout)}}
	if h.cfg.ReadyDelay > 0 {
		checks = append(checks, check{"delay", h.delay.check(h.cfg)})
	}
	h.probe(w, r, "not ready", checks...)
}

// leader tells a load balancer whether this node is the one to send clients to.
func (h *handler) leader(w http.ResponseWriter, _ *http.Request) {
	code, body := web.Leader(h.cfg.Node.Status().Role == cluster.RoleLeader)
	writeJSON(w, code, body)
}

// probe responds in plain text, because tools that report a failed probe print the body.
func (h *handler) probe(w http.ResponseWriter, r *http.Request, negative string, checks ...check) {
	code := http.StatusOK
	verdict := "ok"
	var lines strings.Builder
	for _, c := range checks {
		if c.err == nil {
			fmt.Fprintf(&lines, "[+] %s: ok\n", c.name)
			continue
		}
		code = http.StatusServiceUnavailable
		verdict = negative
		fmt.Fprintf(&lines, "[-] %s: %s\n", c.name, escape.Text(strings.ReplaceAll(c.err.Error(), "\n", "; ")))
	}

	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	if r.URL.Query().Has("verbose") {
		fmt.Fprint(w, lines.String())
	}
	fmt.Fprintln(w, verdict)
}
