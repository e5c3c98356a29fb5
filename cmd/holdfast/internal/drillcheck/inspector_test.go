package drillcheck

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/monitor/activity"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
)

// answers is what the admin ports of three nodes say. Package drill tests the Inspector with real nodes.
type answers struct {
	Inspector
	statuses [3]adminapi.Status
	members  adminapi.Members
	quorum   adminapi.Quorum
	history  history.List
	scope    activity.Scope
	refused  string // a path
}

func serve(t *testing.T, change func(*answers)) Inspector {
	a := &answers{scope: activity.Scope{Query: []string{""}}}
	a.Inspector = Inspector{Nodes: 3, Admin: &adminclient.Client{Secret: func() (string, error) { return "s", nil }}}
	for i, role := range []string{"leader", "follower", "follower"} {
		name := fmt.Sprint("n", i+1)
		a.statuses[i] = adminapi.Status{Node: name, Cluster: "prod", ClusterID: "id", Role: role, Ready: true}
		a.members.Members = append(a.members.Members, adminapi.MemberState{Member: adminapi.Member{Node: name, Voter: true}, Role: role})
		a.statuses[0].Members = append(a.statuses[0].Members, adminapi.Member{Node: name, Voter: true})
		routes := map[string]any{
			"/v1/status": &a.statuses[i], "/v1/members": &a.members, "/v1/quorum": &a.quorum,
			"/v1/history": &a.history, "/v1/identity": &a.scope, "/v1/locks": &adminapi.LockList{Total: 2},
		}
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			if a.refused != "" && strings.HasSuffix(r.URL.Path, a.refused) { // also on the way through another node
				w.WriteHeader(http.StatusForbidden)
			}
			_ = json.NewEncoder(w).Encode(routes[r.URL.Path])
		}))
		defer server.Start() // after the change
		t.Cleanup(server.Close)
		a.Admin.Endpoints = append(a.Admin.Endpoints, server.Listener.Addr().String())
	}
	change(a)
	return a.Inspector
}

func TestCheckFailover(t *testing.T) {
	for want, change := range map[string]func(*answers){
		"<nil>":              func(a *answers) { a.statuses[0].CertificatesDue = []adminapi.Expiry{{Kind: "client"}} },
		"read the status":    func(a *answers) { a.refused = "/v1/status" },
		"not in the cluster": func(a *answers) { a.statuses[2].ClusterID = "other" },
		"n3 is not ready":    func(a *answers) { a.statuses[2].Ready = false },
		"n3 cannot dial":     func(a *answers) { a.statuses[2].Problems = []problem.Problem{{Kind: "new", Text: "n3 cannot dial"}} },
		"TLS files":          func(a *answers) { a.statuses[1].RejectedFiles = []adminapi.Rejection{{Node: "n2", What: "TLS files"}} },
		"n2 expired":         func(a *answers) { a.statuses[0].CertificatesDue = []adminapi.Expiry{{Kind: "node", Node: "n2"}} },
		"voters is 2":        func(a *answers) { a.members.Members[2].Voter = false },
		"n2 is catching up":  func(a *answers) { a.members.Members[1].Lag = 1e6 },
		"all in --nodes":     func(a *answers) { a.Nodes = 2 },
		"n3 is unknown":      func(a *answers) { a.Admin.Endpoints = a.Admin.Endpoints[:2] },
		"n2 cannot reach n3": func(a *answers) { a.quorum.Problems = []string{"n2 cannot reach n3"} },
	} {
		err := serve(t, change).CheckFailover(t.Context(), "id")
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// A caller that may not list locks is refused for production, and is otherwise still told of the grants in the status.
func TestCallerThatMayNotListLocks(t *testing.T) {
	for refused, want := range map[string]int{"": 3, "/v1/locks": 5} {
		in := serve(t, func(a *answers) {
			a.statuses[0].Grants = 5
			a.refused = refused
		})
		if err := in.CheckAccess(t.Context()); (err != nil) != (refused != "") {
			t.Errorf("with %q refused, CheckAccess returns %v", refused, err)
		}
		if got, err := in.OtherGrants(t.Context(), "id", "drill/"); got != want || err != nil {
			t.Errorf("with %q refused, other clients hold %d grants, want %d: %v", refused, got, want, err)
		}
	}
}

func TestOtherExpiries(t *testing.T) {
	since := time.Now()
	for want, change := range map[string]func(*answers){
		"1 <nil>":            func(a *answers) { a.history.Gaps = []history.Gap{{To: since.Add(-time.Hour)}} },
		"1 the history from": func(a *answers) { a.history.Gaps = []history.Gap{{To: since.Add(time.Second)}} },
		"1 this identity":    func(a *answers) { a.scope.Query = []string{"job"} },
		"0 read the history": func(a *answers) { a.refused = "/v1/history" },
	} {
		in := serve(t, func(a *answers) {
			a.history.Rows = []history.Row{{Grant: history.Grant{Key: "job"}}, {Grant: history.Grant{Key: "drill/1"}}}
			change(a)
		})
		got := fmt.Sprint(in.OtherExpiries(t.Context(), "drill/", since))
		if !strings.HasPrefix(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
