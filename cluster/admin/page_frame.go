package admin

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
)

// frame is what every page shows around its content.
type frame struct {
	Status adminapi.Status
	Health adminapi.Health
	Now    time.Time

	Pause *pauseNotice // nil unless the cluster's grants are paused

	Stale       bool      // the cluster may have granted or ended locks without this node's knowledge
	LastContact time.Time // with a leader; zero if there was none, or if this node leads

	Tab      string // the page's path, without the slash
	Base     string // see baseOf
	Root     string // the URL of this node's overview, which the paths of its other pages follow
	SignIn   string // the URL of the sign-in form, which leads back to the page
	JSON     string // the URL of the page's data
	OnLeader string // the URL of the same page on the leader; empty unless another node leads

	Identity       string
	CanSignIn      bool
	SignInObstacle string // why a sender without an identity can never sign in on this port
	Restriction    string // which keys the page leaves out for the identity
	QueriesSome    bool   // the identity may not query all the keys that the page selects
}

// pauseNotice describes the cluster's pause of grants.
type pauseNotice struct {
	Left  time.Duration
	Until time.Time // if the cluster keeps a leader
}

// Headline returns the start of the page's title.
func (f frame) Headline() string {
	if f.Pause != nil && f.Health.Level == "ok" {
		return problemTitles[problem.GrantsPaused]
	}
	return f.Health.Title
}

// NodeURL returns the URL of a member's overview.
func (f frame) NodeURL(node string) string { return f.Base + nodesPath[1:] + node + "/" }

// baseOf returns the URL, relative to the page, at which the browser reaches the root of the admin port. No page has an
// absolute URL, because a reverse proxy may serve the port under a path of its own.
func baseOf(r *http.Request) string {
	depth := strings.Count(r.URL.EscapedPath(), "/") - 1
	if isRelayed(r) { // the browser has asked for the path under /nodes/ID
		depth += 2
	}
	return cmp.Or(strings.Repeat("../", max(depth, 0)), "./")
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
		Tab: tab, Base: baseOf(r), Root: "./", JSON: "v1/overview", SignIn: h.signInURL(r),
		Identity: scope.Identity, CanSignIn: h.offersSignIn(),
	}

	if h.cfg.Access != nil && f.Identity == "" && !f.CanSignIn {
		f.SignInObstacle = h.signInObstacle(r)
	}

	// A node stays ready until a timeout after it has lost its quorum, which new connections can show sooner.
	seesNoQuorum := assessHealth(o, h.cfg.Node.Quorum().View()).Level == "bad"
	f.Stale = seesNoQuorum || !o.Status.Ready
	left := o.Status.PauseLeft()
	if i := slices.Index(o.Status.Problems, adminapi.PauseProblem(left)); i >= 0 {
		f.Pause = &pauseNotice{Left: adminapi.RoundPause(left), Until: f.Now.Add(left)}

		// The pause has its own notice, so the summary leaves it out.
		o.Status.Problems = slices.Delete(slices.Clone(o.Status.Problems), i, i+1)
		f.Health = h.healthOf(o)
	}
	if !seesNoQuorum && !o.Status.Ready {
		f.Health = withWarnings(f.Health, warning{o.Status.Node + " is not ready", []string{o.Status.NotReady}})
	}

	leader := o.Status.Leader.Node
	leads := leader == o.Status.Node
	if ms := o.Status.LastContactMS; ms != nil && !leads {
		f.LastContact = f.Now.Add(-time.Duration(*ms) * time.Millisecond)
	}
	if leader != "" && !leads {
		f.OnLeader = withQuery(f.NodeURL(leader)+tab, params)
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
