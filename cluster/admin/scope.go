package admin

import (
	"net/http"

	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
)

func (h *handler) identity(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, h.scopeOf(r))
}

// scopeOf describes the request's keyFilter and queryFilter.
func (h *handler) scopeOf(r *http.Request) activity.Scope {
	who, _ := h.identify(r) // "" for invalid credentials
	all := []string{""}
	s := activity.Scope{Identity: who, Locks: all, Query: all}
	if !h.queryFilter(r)("") { // only the empty prefix matches the empty key
		s.Query = h.cfg.Access.Prefixes(who, secure.Query)
		s.Locks = h.cfg.Access.Prefixes(who, secure.Query, secure.Break)
	}
	if h.keyFilter(r)("") {
		s.Locks = all
	}
	return s
}
