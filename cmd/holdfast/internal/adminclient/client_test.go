package adminclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/backup"
	"github.com/holdfast-lock/holdfast/internal/adminapi"
	"github.com/holdfast-lock/holdfast/internal/testutil/memnet"
)

// hosts is an in-memory network for nodes that a test imitates.
type hosts struct {
	t       *testing.T
	network *memnet.Network
	count   int
}

// withHosts runs a test in virtual time.
func withHosts(t *testing.T, test func(*testing.T, *hosts)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // until the last packets have arrived
		test(t, &hosts{t: t, network: memnet.New(0)})
	})
}

// serve starts an admin port on another host and returns its address.
func (h *hosts) serve(handle http.HandlerFunc) string {
	h.count++
	name := fmt.Sprint("host", h.count)
	ln, err := h.network.Host(name).Listen(":7422")
	if err != nil {
		h.t.Fatal(err)
	}
	srv := &http.Server{Handler: handle}
	go srv.Serve(ln)
	h.t.Cleanup(func() { _ = srv.Close() })
	return name + ":7422"
}

func (h *hosts) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return h.network.Host("operator").Dial(ctx, network, addr)
}

// The leader is reachable at its advertised address, but accepts changes only from its own machine and
// from other nodes.
func TestAdminRequestRouting(t *testing.T) {
	withHosts(t, func(t *testing.T, hosts *hosts) {
		node := func(role, leader string) string {
			addr := hosts.serve(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/v1/status" {
					fmt.Fprintf(w, `{"role": %q, "leader": {"node": "n1", "admin_addr": %q}}`, role, leader)
					return
				}
				fmt.Fprintf(w, `{"done": %q}`, role)
			})
			return addr
		}
		leader := node("leader", "")
		follower, removed := node("follower", leader), node("removed", leader)
		for _, tc := range []struct {
			admins        []string
			change, reads string
		}{
			{[]string{follower, leader}, "leader", "leader"},
			{[]string{removed, follower}, "follower", "leader"},
			{[]string{removed}, "leader", "leader"}, // a removed node cannot forward changes
		} {
			c := &Client{Dial: hosts.dial, Endpoints: tc.admins, Timeout: time.Second}
			done, err := c.change(t.Context(), "/v1/leader/transfer", adminapi.Change{})
			if err != nil || done.Done != tc.change {
				t.Errorf("%v: the change went to %q, want %s: %v", tc.admins, done.Done, tc.change, err)
			}
			if err := c.read(t.Context(), "/v1/members", &done); err != nil || done.Done != tc.reads {
				t.Errorf("%v: %q was read, want %s: %v", tc.admins, done.Done, tc.reads, err)
			}
		}
	})
}

// A node that has long been partitioned still responds, but must be tried last.
func TestBackupPrefersUpToDateNode(t *testing.T) {
	withHosts(t, func(t *testing.T, hosts *hosts) {
		var asked []string
		var mu sync.Mutex
		c := &Client{Dial: hosts.dial}
		for _, status := range []string{
			`{"node": "partitioned", "role": "candidate", "applied_index": 7}`,
			`{"node": "behind", "role": "follower", "ready": true, "leader": {"node": "n9"}, "applied_index": 8}`,
			`{"node": "right", "role": "follower", "ready": true, "leader": {"node": "n9"}, "applied_index": 9}`,
		} {
			addr := hosts.serve(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/v1/status" {
					_, _ = w.Write([]byte(status))
					return
				}
				mu.Lock()
				defer mu.Unlock()
				asked = append(asked, strings.Split(status, `"`)[3])
				w.WriteHeader(http.StatusServiceUnavailable)
			})
			c.Endpoints = append(c.Endpoints, addr)
		}
		_, current, err := c.FetchBackup(t.Context(), func(s NodeStatus) (backup.Manifest, error) {
			return backup.Manifest{}, c.Download(t.Context(), s, io.Discard)
		})
		if want := []string{"right", "behind", "partitioned"}; !slices.Equal(asked, want) || current || err == nil {
			t.Errorf("asked %q, want %q; %v, %v", asked, want, current, err)
		}
	})
}

func TestTruncatedDownloadIsAnOutage(t *testing.T) {
	withHosts(t, func(t *testing.T, hosts *hosts) {
		addr := hosts.serve(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100")
			_, _ = w.Write([]byte("half"))
		})
		err := (&Client{Dial: hosts.dial}).Download(t.Context(), NodeStatus{Endpoint: addr, Address: addr, Status: new(adminapi.Status)}, io.Discard)
		if !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), "incomplete backup download") {
			t.Errorf("got %v", err)
		}
	})
}

func TestRetryOfReads(t *testing.T) {
	const never = 1 << 30
	for name, tc := range map[string]struct {
		timeout    time.Duration
		leaderless int32   // status requests before the node has a leader
		failures   []error // results of the first calls
		calls      int
		want       error
	}{
		"no timeout makes one call":         {0, never, []error{ErrUnavailable}, 1, ErrUnavailable},
		"waits for a leader":                {time.Minute, 2, nil, 1, nil},
		"uses a stale node at the timeout":  {time.Millisecond, never, nil, 1, nil},
		"repeats after an outage":           {time.Minute, 0, []error{ErrUnavailable, ErrUnavailable}, 3, nil},
		"does not repeat a refusal":         {time.Minute, 0, []error{ErrRefused}, 1, ErrRefused},
		"does not repeat after a full disk": {time.Minute, 0, []error{syscall.ENOSPC}, 1, syscall.ENOSPC},
	} {
		t.Run(name, func(t *testing.T) {
			withHosts(t, func(t *testing.T, hosts *hosts) {
				var polls atomic.Int32
				addr := hosts.serve(func(w http.ResponseWriter, _ *http.Request) {
					role := "candidate"
					if polls.Add(1) > tc.leaderless {
						role = "leader"
					}
					fmt.Fprintf(w, `{"role": %q}`, role)
				})
				c, calls := &Client{Dial: hosts.dial, Endpoints: []string{addr}, Timeout: tc.timeout}, 0
				err := c.Retry(t.Context(), func() error {
					if tc.leaderless != never && polls.Load() <= tc.leaderless {
						t.Error("called before there was a leader")
					}
					if calls++; calls <= len(tc.failures) {
						return tc.failures[calls-1]
					}
					return nil
				})
				if !errors.Is(err, tc.want) || calls != tc.calls {
					t.Errorf("%v after %d calls, want %v after %d", err, calls, tc.want, tc.calls)
				}
			})
		})
	}
}

// The only node receives a change and dies before it responds.
func TestLostResponseIsIndeterminate(t *testing.T) {
	withHosts(t, func(t *testing.T, hosts *hosts) {
		var gone atomic.Bool
		addr := hosts.serve(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				gone.Store(true)
			}
			if gone.Load() {
				panic(http.ErrAbortHandler)
			}
			_, _ = w.Write([]byte(`{"node": "n1", "role": "leader", "ready": true, "term": 2}`))
		})
		c := &Client{Dial: hosts.dial, Endpoints: []string{addr}, Timeout: time.Second}
		_, err := c.change(context.Background(), "/v1/break", adminapi.Change{})
		if !errors.Is(err, ErrIndeterminate) {
			t.Errorf("got %v, want an indeterminate outcome", err)
		}
	})
}

// The 404 of an unknown route must not read as a free key, least of all as a success after an unknown outcome.
func TestUnknownRouteIsNoFreeKey(t *testing.T) {
	for _, tc := range []struct {
		codes []int
		want  error
	}{
		{[]int{http.StatusNotFound}, ErrRefused},
		{[]int{http.StatusGatewayTimeout, http.StatusNotFound}, ErrIndeterminate},
		{[]int{http.StatusGone}, ErrNotHeld},
	} {
		withHosts(t, func(t *testing.T, hosts *hosts) {
			var posts atomic.Int32
			addr := hosts.serve(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/v1/locks/break-graceful" {
					w.WriteHeader(tc.codes[posts.Add(1)-1])
				}
				_, _ = w.Write([]byte(`{"node": "n1", "role": "leader", "ready": true, "term": 2}`))
			})
			c := &Client{Dial: hosts.dial, Endpoints: []string{addr}, Timeout: time.Second}
			_, err := c.Break(t.Context(), "k", "7", true)
			if !errors.Is(err, tc.want) {
				t.Errorf("%v: got %v, want %v", tc.codes, err, tc.want)
			}
		})
	}
}
