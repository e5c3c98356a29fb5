//go:build integration

package command

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/adminclient"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/wire"
)

// oldNode imitates a single-node cluster that ignores the cluster headers and does not name itself in the
// response to a change.
type oldNode struct {
	admin, client string
	sessions      atomic.Int64
	changes       atomic.Int64
	lastHeader    atomic.Pointer[http.Header] // of the last change
}

// newOldNode starts a node that advertises the given client address, or its own if that is empty.
func newOldNode(t *testing.T, name, id, advertise string) *oldNode {
	n := new(oldNode)
	n.client = servePings(t, "", &n.sessions)
	if advertise == "" {
		advertise = n.client
	}
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body any = adminapi.Status{Node: "n1", Cluster: name, ClusterID: id, Role: "leader", Leader: adminapi.Leader{Node: "n1", ClientAddr: advertise}, Sessions: int(n.sessions.Load())}
		switch {
		case r.URL.Path == "/v1/members":
			body = adminapi.Members{Node: "n1", Members: []adminapi.MemberState{{Member: adminapi.Member{Node: "n1"}, ClientAddr: advertise}}}
		case r.Method == http.MethodPost:
			n.changes.Add(1)
			n.lastHeader.Store(&r.Header)
			body = map[string]string{"done": "done"}
		}
		_ = json.NewEncoder(w).Encode(body)
	}))
	t.Cleanup(srv.Close)
	n.admin = srv.Listener.Addr().String()
	return n
}

// servePings starts a client port that answers one ping per session, with a redirect unless leader is empty.
func servePings(t *testing.T, leader string, sessions *atomic.Int64) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	t.Cleanup(func() { _ = ln.Close(); wg.Wait() })
	wg.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			sessions.Add(1)
			var req wire.Request
			_ = wire.NewRequestReader(conn).Read(&req)
			reply := wire.Reply{Op: wire.OpPong, Owner: req.Owner}
			if leader != "" {
				reply.Op, reply.Text = wire.OpMoved, []byte(leader)
			}
			frame, _ := wire.AppendReply(nil, &reply)
			_, _ = conn.Write(frame)
		}
	})
	return ln.Addr().String()
}

func TestClusterNameWithOldNodes(t *testing.T) {
	prod, staging, twin := newOldNode(t, "prod", "01", ""), newOldNode(t, "staging", "02", ""), newOldNode(t, "prod", "03", "")
	for _, c := range []struct {
		flags string
		code  int
		text  string
	}{
		{"--admin-endpoints " + staging.admin + " --cluster-name prod", exit.Refused, "belongs to cluster staging"},
		{"--admin-endpoints " + staging.admin + "," + prod.admin, exit.Refused, "list only one cluster in --admin-endpoints, or select it"},
		{"--admin-endpoints " + twin.admin + "," + prod.admin + " --cluster-name prod", exit.Refused, "list only one cluster in --admin-endpoints; if these nodes should be one"},
		{"--admin-endpoints " + staging.admin + "," + prod.admin + " --cluster-name prod", exit.OK, "done (cluster prod)\n"},
		{"--admin-endpoints " + prod.admin + " -o json", exit.OK, `"cluster": "prod"`},
	} {
		if code, out, errs := runAdmin(t, "leader transfer "+c.flags); code != c.code || !strings.Contains(out+errs, c.text) {
			t.Errorf("%s: exit code %d, %q; want %d, %q", c.flags, code, out+errs, c.code, c.text)
		}
	}
	if got := fmt.Sprint(prod.changes.Load(), staging.changes.Load(), twin.changes.Load()); got != "2 0 0" {
		t.Fatalf("changes per cluster: %s, want 2 0 0", got)
	}
	if h := prod.lastHeader.Load(); h.Get(adminapi.ClusterHeader) != "prod" || h.Get(adminapi.ClusterIDHeader) != "01" {
		t.Errorf("the change did not name its cluster: %v", h)
	}
}

func TestDefaultAddressNeedsTheClusterOfTheClientEndpoints(t *testing.T) {
	const advertised = "127.0.0.1:1"
	local, other := newOldNode(t, "holdfast", "01", advertised), newOldNode(t, "holdfast", "02", "")
	for _, c := range []struct {
		name, endpoints string
		refusal         string
	}{
		{"unset", "", ""},
		{"advertised address", "127.0.0.1:2, tcp://" + advertised, ""},
		{"name of the advertised address", "localhost:1", ""},
		{"load balancer that reaches a follower", servePings(t, advertised, new(atomic.Int64)), ""},
		{"load balancer that reaches the leader", local.client, ""},
		{"leader of another cluster", other.client, "another cluster"},
		{"follower of another cluster", servePings(t, other.client, new(atomic.Int64)), "its leader is " + other.client},
		{"malformed", "a:b:c", "not a valid address"},
		{"not a client port", strings.TrimPrefix(closingServer(t).URL, "http://"), "cannot be identified"},
	} {
		o := &adminclient.Client{Endpoints: []string{local.admin}, ClientEndpoints: c.endpoints}
		before := local.changes.Load()
		_, err := o.TransferLeadership(t.Context(), "")
		changed := local.changes.Load() > before
		if want := c.refusal == ""; changed != want || !want && (!errors.Is(err, adminclient.ErrRefused) || !strings.Contains(err.Error(), c.refusal)) {
			t.Errorf("%s: changed = %v, error: %v", c.name, changed, err)
		}
	}
}

// closingServer closes each connection as soon as it has accepted it.
func closingServer(t *testing.T) *httptest.Server {
	srv := httptest.NewUnstartedServer(nil)
	srv.Config.ConnState = func(c net.Conn, _ http.ConnState) { _ = c.Close() }
	srv.Start()
	t.Cleanup(srv.Close)
	return srv
}

func TestJoinAcceptsEveryAddressForm(t *testing.T) {
	sent := make(chan string, 1)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			var c adminapi.Change
			_ = json.NewDecoder(r.Body).Decode(&c)
			sent <- c.Addr
		}
		joined := len(sent) > 0
		fmt.Fprintf(w, `{"role": "leader", "cluster": "c", "members": [{"node": "n4", "voter": %v}]}`, joined)
	}))
	defer srv.Close()
	for verb, done := range map[string]string{"add": "added n4 ", "replace": "replaced n4;"} {
		for addr, want := range map[string]string{"h:9": "h:9", "h": "h:7421", "tcp://h:9": "h:9", "::1": "[::1]:7421", "": ""} {
			var out bytes.Buffer
			args := strings.Fields("member " + verb + " n4 " + addr + " --admin-endpoints " + srv.URL)
			code := run(t.Context(), args, nil, streams{Out: &out, Err: &out}).Code
			if code != exit.OK || !strings.HasPrefix(out.String(), done) {
				t.Fatalf("%s %q: exit code %d: %s", verb, addr, code, &out)
			}
			if got := <-sent; got != want {
				t.Errorf("%s %q: sent %q, want %q", verb, addr, got, want)
			}
		}
	}
}
