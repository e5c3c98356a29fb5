package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
)

// post sends a change as the holdfast command does, from the given address. "Name: value" pairs
// override the headers.
func (s *site) post(path, body, from string, headers ...string) (int, string) {
	s.t.Helper()
	req := httptest.NewRequest(http.MethodPost, path, strings.NewReader(body))
	req.RemoteAddr = from
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Holdfast-Operator", "ann@desk")
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Set(name, value)
	}
	rec := httptest.NewRecorder()
	s.srv.Handler.ServeHTTP(rec, req)
	raw, err := io.ReadAll(rec.Result().Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return rec.Code, string(raw)
}

const here = "127.0.0.1:999"

func TestChangesReachTheNode(t *testing.T) {
	s := newSite(t)
	s.clients.grant = fsm.Grant{Key: "k", Token: 7, Label: "web", Addr: "10.1.1.1:4000", Lease: 9 * time.Second}
	for _, c := range []struct{ path, body, asked, done string }{
		{"/v1/members/add", `{"node":"n4","addr":"h:1"}`, "add n4 h:1", "added member n4"},
		{"/v1/members/replace", `{"node":"n4"}`, "replace n4 ", "n4 is already a member with the data that it has now; nothing was changed"},
		{"/v1/members/promote", `{"node":"n4"}`, "promote n4", "promoted member n4 to voter"},
		{"/v1/members/remove", `{"node":"n4"}`, "remove n4", "removed member n4"},
		{"/v1/leader/transfer", `{}`, "transfer ", "transferred leadership to n1"},
		{"/v1/init", `{}`, "init ", "the cluster has formed, and its leader is n1"},
		{"/v1/locks/break", `{"key":"k","token":"7"}`, "k 7", "broke lock k held by web at 10.1.1.1:4000, token 7"},
	} {
		s.node.asked, s.clients.broken = nil, nil
		code, body := s.post(c.path, c.body, here)
		var done adminapi.Changed
		if err := json.Unmarshal([]byte(body), &done); err != nil || code != http.StatusOK || done.Done != c.done {
			t.Errorf("%s: %d %s, %v", c.path, code, body, err)
		}
		if got := fmt.Sprint(s.node.asked, s.clients.broken); got != fmt.Sprint([]string{c.asked}, []string{}) && got != fmt.Sprint([]string{}, []string{c.asked}) {
			t.Errorf("%s called %s", c.path, got)
		}
	}
	_, events := s.srv.h.eventLog.read(nil)
	if len(events) != 7 || !strings.Contains(events[0].Text, "by ann@desk from "+here) || events[0].Token != "7" {
		t.Errorf("events: %+v", events)
	}
}

func TestChangeErrorStatusCodes(t *testing.T) {
	s := newSite(t)
	for _, c := range []struct {
		err  error
		code int
	}{
		{fmt.Errorf("x: %w", cluster.ErrNotLeader), 421},
		{fmt.Errorf("%w: no", cluster.ErrRefused), 409},
		{errors.New("busy"), 503},
	} {
		s.node.answer = c.err
		code, body := s.post("/v1/members/remove", `{"node":"n2"}`, here)
		if code != c.code || !strings.Contains(body, strings.TrimPrefix(c.err.Error(), "x: ")) || (code == 421) != strings.Contains(body, `"leader_admin_addr": "10.0.0.1:7422"`) {
			t.Errorf("%v: %d %s", c.err, code, body)
		}
	}
	for err, want := range map[error]int{frontend.ErrNotHeld: 404, frontend.ErrNotLeading: 421, fsm.ErrUnknown: 504} {
		s.clients.answer = err
		if code, body := s.post("/v1/locks/break", `{"key":"k","token":"7"}`, here); code != want {
			t.Errorf("%v: %d %s", err, code, body)
		}
	}
	for _, body := range []string{"", "[]", `{"nod":"n1"}`, `{"node":"n1"} x`, `{"node":"` + strings.Repeat("n", 10_000) + `"}`} {
		if code, answer := s.post("/v1/members/remove", body, here); code != 400 {
			t.Errorf("%.20s: %d %s", body, code, answer)
		}
	}
	if code, body := s.post("/v1/locks/break", `{"key":"k","token":"x"}`, here); code != 409 {
		t.Errorf("non-numeric token: %d %s", code, body)
	}
	if _, events := s.srv.h.eventLog.read(nil); len(events) != 1 || !strings.Contains(events[0].Text, "outcome of /v1/locks/break is unknown") {
		t.Errorf("want only the event for the unknown outcome, got %+v", events)
	}
}

// A follower forwards a change to the leader and returns the leader's response.
func TestFollowerForwardsChanges(t *testing.T) {
	follower, leader := newSite(t), newSite(t)
	follower.node.status.NodeID, follower.node.answer = "n2", cluster.ErrNotLeader
	if code, _ := follower.post("/v1/members/remove", `{"node":"n3"}`, here); code != 421 {
		t.Errorf("without a leader: %d", code)
	}
	follower.node.leader = leader.srv
	code, body := follower.post("/v1/members/remove", `{"node":"n3"}`, here)
	if code != 200 || !strings.Contains(body, `"done": "removed member n3"`) || fmt.Sprint(leader.node.asked) != "[remove n3]" {
		t.Errorf("%d %s; the leader received %v", code, body, leader.node.asked)
	}
	if _, events := leader.srv.h.eventLog.read(nil); len(events) != 1 || !strings.Contains(events[0].Text, "by ann@desk from "+here+" via n2") {
		t.Errorf("events of the leader: %+v", events)
	}
	if _, events := follower.srv.h.eventLog.read(nil); len(events) != 0 {
		t.Errorf("events of the follower: %+v", events)
	}
	leader.node.answer = fmt.Errorf("%w: no quorum", cluster.ErrRefused)
	if code, body := follower.post("/v1/members/remove", `{"node":"n3"}`, here); code != 409 || !strings.Contains(body, "no quorum") {
		t.Errorf("refused: %d %s", code, body)
	}
	for _, junk := range []string{"", "x", `{"path":"/v1/locks"}`} {
		if answer := string(leader.srv.Relayed(t.Context(), "n2", json.RawMessage(junk))); !strings.Contains(answer, `"code":40`) {
			t.Errorf("%q: %s", junk, answer)
		}
	}
}

// fixedRelay is a node whose leader answers every forwarded change with the same bytes.
type fixedRelay struct {
	Node
	response string
}

func (n fixedRelay) Relay(context.Context, json.RawMessage) (json.RawMessage, error) {
	return json.RawMessage(n.response), nil
}

func TestInvalidResponseToAForwardedChange(t *testing.T) {
	s := newSite(t)
	s.node.answer = cluster.ErrNotLeader
	for response, cause := range map[string]string{
		"":             "unexpected end of JSON input",
		"null":         "invalid status 0",
		`{"code":199}`: "invalid status 199",
		`{"code":600}`: "invalid status 600",
	} {
		s.srv.h.cfg.Node = fixedRelay{s.node, response}
		code, body := s.post("/v1/members/remove", `{"node":"n3"}`, here)
		if code != http.StatusGatewayTimeout || !strings.Contains(body, cause) {
			t.Errorf("%q: %d %s", response, code, body)
		}
	}
}

func TestRemoteAndBrowserChangesAreRejected(t *testing.T) {
	s := newSite(t)
	for _, c := range []struct {
		from, header string
		code         int
	}{
		{here, "Origin: http://127.0.0.1:7422", 403}, // not even from the status page
		{here, "Origin: null", 403},
		{here, "Sec-Fetch-Site: cross-site", 403},
		{here, "Content-Type: text/plain", 415}, // a type that an HTML form can send
		{here, "Content-Type: application/x-www-form-urlencoded", 415},
		{"10.0.0.9:999", "X: y", 403},
		{here, "X-Forwarded-For: 10.0.0.9", 403}, // through a proxy on this machine
		{here, "Via: 1.1 proxy", 403},
		{"[::1]:999", "X: y", 200},
	} {
		if code, body := s.post("/v1/members/remove", `{"node":"n2"}`, c.from, c.header); code != c.code {
			t.Errorf("%s %s: %d %s", c.from, c.header, code, body)
		}
	}
	if len(s.node.asked) != 1 {
		t.Errorf("asked: %v", s.node.asked)
	}
	s.srv.h.cfg.Insecure = true
	s.srv.h.cfg.RemoteChanges = true
	if code, body := s.post("/v1/members/remove", `{"node":"n2"}`, "10.0.0.9:999"); code != 200 {
		t.Errorf("allowed from anywhere: %d %s", code, body)
	}
}

// A command on the node's own machine may connect to a non-loopback address.
func TestChangesFromTheSameAddress(t *testing.T) {
	s := newSite(t)
	s.srv.h.cfg.Addr = "10.0.0.1:7422"
	for from, want := range map[string]int{"10.0.0.1:999": 200, "[::ffff:10.0.0.1]:999": 200, "10.0.0.2:999": 403, "": 403} {
		req := httptest.NewRequest(http.MethodPost, "/v1/members/remove", strings.NewReader(`{"node":"n2"}`))
		req = req.WithContext(context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 7422}))
		req.RemoteAddr = from
		req.Header.Set("Content-Type", "application/json")
		rec := httptest.NewRecorder()
		s.srv.Handler.ServeHTTP(rec, req)
		if rec.Code != want {
			t.Errorf("from %q: %d %s, want %d", from, rec.Code, rec.Body, want)
		}
	}
}

// DNS rebinding: a foreign web page can point its own name at this machine.
func TestLoopbackRejectsForeignHostNames(t *testing.T) {
	s := newSite(t)
	s.srv.h.cfg.Addr = "Locks.example.com:7422"
	addr := s.serve()
	_, port, _ := net.SplitHostPort(addr)
	for host, want := range map[string]int{
		addr: 200, "localhost:" + port: 200, "[::1]:" + port: 200, "n1:" + port: 200, "a.localhost": 200,
		"locks.example.com": 200, "locks.example.com.:7422": 200,
		"evil.example.com:" + port: 403, "locks.example.com.evil.net": 403, "127.0.0.1.evil.net": 403,
	} {
		req, err := http.NewRequest(http.MethodGet, "http://"+addr+"/v1/status", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Host, req.Close = host, true
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != want {
			t.Errorf("%s: %d, want %d", host, resp.StatusCode, want)
		}
	}
}
