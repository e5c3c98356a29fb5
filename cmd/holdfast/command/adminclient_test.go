package command

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/admin"
	"github.com/holdfast-lock/holdfast/cluster/backup"
)

// The leader is reachable at its advertised address, but accepts changes only from its own machine and
// from other nodes.
func TestAdminRequestRouting(t *testing.T) {
	node := func(role, leader string) string {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/status" {
				fmt.Fprintf(w, `{"role": %q, "leader": {"node": "n1", "admin_addr": %q}}`, role, leader)
				return
			}
			fmt.Fprintf(w, `{"done": %q}`, role)
		}))
		t.Cleanup(srv.Close)
		return srv.Listener.Addr().String()
	}
	leader := node("leader", "")
	follower, removed := node("follower", leader), node("removed", leader)
	for _, c := range []struct {
		admins        []string
		change, reads string
	}{
		{[]string{follower, leader}, "leader", "leader"},
		{[]string{removed, follower}, "follower", "leader"},
		{[]string{removed}, "leader", "leader"}, // a removed node cannot forward changes
	} {
		o := &adminClient{admins: c.admins, timeout: time.Second}
		done, err := o.change(t.Context(), "/v1/leader/transfer", admin.Change{})
		if err != nil || done.Done != c.change {
			t.Errorf("%v: the change went to %q, want %s: %v", c.admins, done.Done, c.change, err)
		}
		if err := o.read(t.Context(), "/v1/members", &done); err != nil || done.Done != c.reads {
			t.Errorf("%v: %q was read, want %s: %v", c.admins, done.Done, c.reads, err)
		}
	}
}

// A pending joiner chooses its own address, so the address must be escaped.
func TestUntrustedAddressesAreEscaped(t *testing.T) {
	const bad = "h:1\nn9\x1b[2J"
	m := admin.Members{
		Members: []admin.MemberState{{Member: admin.Member{Node: "n1", PeerAddr: bad}, AdminAddr: bad, Version: bad}, {Member: admin.Member{Node: "n2", PeerAddr: bad}, Problem: bad}},
		Asking:  []admin.Asker{{Node: "n4", PeerAddr: bad}},
	}
	var out, top bytes.Buffer
	a := newApp(nil, Streams{Out: &out, Err: &out})
	if err := errors.Join(a.memberTable(m), drawTop(&top, size{80, 60}, admin.Overview{Members: m}, admin.LockList{})); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"member list": out.String(), "top": top.String(), "progress": progress(m, m.Members[1])} {
		if strings.Contains(text, "\nn9") || strings.Contains(text, "\x1b") || !strings.Contains(text, `h:1\u{a}n9\u{1b}[2J`) {
			t.Errorf("%s:\n%q", name, text)
		}
	}
}

// A node that has long been partitioned still responds, but must be tried last.
func TestBackupPrefersUpToDateNode(t *testing.T) {
	var asked []string
	var mu sync.Mutex
	o := &adminClient{}
	for _, status := range []string{
		`{"node": "partitioned", "role": "candidate", "applied_index": 7}`,
		`{"node": "behind", "role": "follower", "ready": true, "leader": {"node": "n9"}, "applied_index": 8}`,
		`{"node": "right", "role": "follower", "ready": true, "leader": {"node": "n9"}, "applied_index": 9}`,
	} {
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/v1/status" {
				_, _ = w.Write([]byte(status))
				return
			}
			mu.Lock()
			defer mu.Unlock()
			asked = append(asked, strings.Split(status, `"`)[3])
			w.WriteHeader(http.StatusServiceUnavailable)
		}))
		defer srv.Close()
		o.admins = append(o.admins, srv.Listener.Addr().String())
	}
	_, current, err := o.save(t.Context(), func(backup.Manifest) string { return filepath.Join(t.TempDir(), "x") })
	if want := []string{"right", "behind", "partitioned"}; !slices.Equal(asked, want) || current || err == nil {
		t.Errorf("asked %q, want %q; %v, %v", asked, want, current, err)
	}
}
