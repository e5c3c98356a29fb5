package admin

import (
	"net/http"
	"net/url"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// frame is what every page shows around its content.
type frame struct {
	Status adminapi.Status
	Health adminapi.Health
	Now    time.Time

	Stale       bool      // the cluster may have granted or ended locks without this node's knowledge
	LastContact time.Time // with a leader; zero if there was none, or if this node leads

	Tab      string // the page's path, without the slash
	Root     string // the URL of the overview, which the paths of the other pages follow
	JSON     string // the URL of the page's data
	OnLeader string // the URL of the same page on the leader; empty unless another node leads

	Identity    string
	CanSignIn   bool
	Restriction string // which keys the page leaves out for the identity
	QueriesSome bool   // the identity may not query all the keys that the page selects
}

func (h *handler) newFrame(r *http.Request, tab string) frame {
	return h.frameOf(r, h.newOverview(r), tab)
}

// frameOf is newFrame for a caller that has the overview.
func (h *handler) frameOf(r *http.Request, o adminapi.Overview, tab string) frame {
	params := r.URL.Query()
	scope := h.scopeOf(r)
	f := frame{
		Status: o.Status, Health: o.Health, Now: time.Now().UTC(),
		Tab: tab, Root: "./", JSON: "v1/overview",
		Identity: scope.Identity, CanSignIn: h.offersSignIn(),
	}

	// A node stays ready until a timeout after it has lost its quorum, which new connections can show sooner.
	seesNoQuorum := assessHealth(o, h.cfg.Node.Quorum().View()).Level == "bad"
	f.Stale = seesNoQuorum || !o.Status.Ready
	if !seesNoQuorum && !o.Status.Ready {
		f.Health = withWarnings(f.Health, warning{o.Status.Node + " is not ready", []string{o.Status.NotReady}})
	}

	leader := o.Status.Leader.Node
	leads := leader == o.Status.Node
	if ms := o.Status.LastContactMS; ms != nil && !leads {
		f.LastContact = f.Now.Add(-time.Duration(*ms) * time.Millisecond)
	}
	if leader != "" && !leads {
		f.OnLeader = withQuery(nodesPath+leader+"/"+tab, params)
	}

	// The jobs and the history of several keys list those that the identity may query. If there are none, the page says so itself.
	selected := params.Get("prefix") + params.Get("key")
	queryRestriction := scope.Restriction(scope.Query, selected)
	f.QueriesSome = queryRestriction != ""
	listsQueryable := tab == "jobs" || (tab == "history" && params.Get("key") == "")
	if !listsQueryable {
		f.Restriction = scope.Restriction(scope.Locks, selected)
	} else if len(scope.Query) > 0 {
		f.Restriction = queryRestriction
	}
	return f
}

func withQuery(path string, params url.Values) string {
	if len(params) == 0 {
		return path
	}
	return path + "?" + params.Encode()
}
