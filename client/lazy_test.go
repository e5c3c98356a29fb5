package client

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// firstCalls are the calls that can be the first of a client. Each returns nil once a leader has served it.
var firstCalls = map[string]func(ctx context.Context, cl *Client) error{
	"Do": func(ctx context.Context, cl *Client) error {
		return cl.Do(ctx, "k", func(context.Context) error { return nil })
	},
	"Campaign": func(ctx context.Context, cl *Client) error {
		return cl.Campaign(ctx, "k", func(context.Context, uint64) error { return nil })
	},
	"Watch": func(ctx context.Context, cl *Client) error {
		for _, err := range cl.Watch(ctx, "k") {
			return err
		}
		return errors.New("no result")
	},
	"Query": func(ctx context.Context, cl *Client) error {
		_, err := cl.Query(ctx, "k")
		return err
	},
	"ReleaseToken": func(ctx context.Context, cl *Client) error { return cl.ReleaseToken(ctx, "k", 7) },
}

func TestLazyConnectOpensDuringAnOutage(t *testing.T) {
	t.Setenv("HOLDFAST_ENDPOINTS", "a:1")
	for name, open := range map[string]func(ctx context.Context, opts ...Option) (*Client, error){
		"Open":        func(ctx context.Context, opts ...Option) (*Client, error) { return Open(ctx, []string{"a:1"}, opts...) },
		"OpenFromEnv": OpenFromEnv,
		"OpenSharded": func(ctx context.Context, opts ...Option) (*Client, error) {
			s, err := OpenSharded(ctx, Shards{Clusters: map[string][]string{"only": {"a:1"}}}, opts...)
			if err != nil {
				return nil, err
			}
			return s.For("k")
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				w := newNetwork(t)
				_, err := open(t.Context(), WithDialer(w.dial), withClock(testClock()))
				wantErr(t, err, ErrUnavailable)

				_, err = open(t.Context(), WithLazyConnect(), WithSessions(0))
				if err == nil || !strings.Contains(err.Error(), "WithSessions") {
					t.Errorf("with an invalid option: %v", err)
				}

				before := w.dialled("a:1")
				cl, err := open(t.Context(), WithDialer(w.dial), withClock(testClock()), WithLazyConnect())
				if err != nil {
					t.Fatal(err)
				}
				defer cl.Close()
				time.Sleep(time.Hour)
				if n := w.dialled("a:1") - before; n != 0 {
					t.Errorf("%d connections before the first call", n)
				}

				wantErr(t, firstCalls["Do"](t.Context(), cl), ErrUnavailable)
				w.run("a:1", obliging)
				if err := firstCalls["Do"](t.Context(), cl); err != nil {
					t.Errorf("after the outage: %v", err)
				}
			})
		})
	}
}

// refusing answers every request with code.
func refusing(code wire.Code) func(wire.Request) wire.Reply {
	return func(wire.Request) wire.Reply { return wire.Reply{Op: wire.OpRefused, Code: code} }
}

func TestLazyConnectReportsWrongSettingsInTheFirstCall(t *testing.T) {
	for mistake, c := range map[string]struct {
		identity identity
		reply    func(wire.Request) wire.Reply
		want     error
	}{
		"secret":  {prod, refusing(wire.CodeBadSecret), ErrRefused},
		"cluster": {staging, obliging, ErrWrongCluster},
		"TLS":     {prod, refusing(wire.CodeForbidden), ErrTLS},
		"address": {prod, redirectTo("b:1"), ErrWrongAddress}, // the leader's address leads to a follower
	} {
		for name, call := range firstCalls {
			t.Run(mistake+"/"+name, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					w := newNetwork(t)
					w.runAs("a:1", c.identity, c.reply)
					w.runAs("b:1", c.identity, c.reply)
					cl, _, err := w.timeOpen("a:1,b:1", WithLazyConnect(), WithClusterName("prod"))
					if err != nil {
						t.Fatal(err)
					}

					ctx, cancel := context.WithTimeout(t.Context(), transportTimeout-time.Second)
					defer cancel()
					err = call(ctx, cl)
					wantErr(t, err, c.want)
					if ctx.Err() != nil {
						t.Errorf("the call went on until its context ended: %v", err)
					}
				})
			})
		}
	}
}

// serving is like obliging, and also lists the holders of a free key.
func serving(req wire.Request) wire.Reply {
	if req.Op == wire.OpHolders {
		return wire.Reply{Op: wire.OpPage, HoldersVersion: 1, Text: []byte("[]")}
	}
	return obliging(req)
}

// A client with one endpoint cannot tell an outage of the leader's port from a wrong advertised address.
func TestLazyConnectWhileTheLeaderIsUnreachable(t *testing.T) {
	const outage = time.Minute
	for fault, begin := range unreachablePorts {
		for name, call := range firstCalls {
			t.Run(fault+"/"+name, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					w := newNetwork(t)
					w.run("a:1", redirectTo("leader:1"))
					begin(w)
					lines := make(lineWriter, 100)
					logger := slog.New(slog.NewTextHandler(lines, &slog.HandlerOptions{Level: slog.LevelWarn}))
					cl, _, err := w.timeOpen("a:1", WithLazyConnect(), WithLogger(logger))
					if err != nil {
						t.Fatal(err)
					}

					repair := time.AfterFunc(outage, func() { w.run("leader:1", serving) })
					defer repair.Stop()
					ctx, cancel := context.WithTimeout(t.Context(), outage+transportTimeout)
					defer cancel()
					err = call(ctx, cl)
					if name != "Campaign" && name != "Watch" {
						wantErr(t, err, ErrUnavailable, ErrWrongAddress)
						return
					}

					if err != nil {
						t.Fatal(err)
					}
					// Each attempt starts a new search, which pauses for 50 to 100 ms between dials, and longer after 2 s.
					const meanBackoff = 75 * time.Millisecond
					if n := w.dialled("leader:1"); n > int(outage/meanBackoff) {
						t.Errorf("%d connections in %v", n, outage)
					}
					warned := len(lines) > 0 && strings.Contains(<-lines, "leader:1")
					if !warned {
						t.Error("no warning names the leader's address")
					}
				})
			})
		}
	}
}

// unreachablePorts are the ways in which nothing answers at leader:1.
var unreachablePorts = map[string]func(*network){
	"refused":    func(*network) {},
	"black hole": func(w *network) { w.blackHole("leader:1") },
	"mute": func(w *network) {
		w.run("leader:1", func(r wire.Request) wire.Reply {
			<-w.t.Context().Done()
			return asLeader(r)
		})
	},
}

func TestLazyConnectReportsWrongPorts(t *testing.T) {
	for port, greeting := range map[string]string{"admin": "HTTP/1.1 400 Bad Request\r\n\r\n", "peer": tcp.PeerPortNotice} {
		for role, endpoint := range map[string]string{"endpoint": "wrong:1", "advertised": "a:1"} {
			for name, call := range firstCalls {
				t.Run(port+"/"+role+"/"+name, func(t *testing.T) {
					bubble(t, func(t *testing.T) {
						w := newNetwork(t)
						w.run("a:1", redirectTo("wrong:1"))
						dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
							if addr == "wrong:1" {
								return foreignServer(greeting), nil
							}
							return w.dial(ctx, network, addr)
						}
						cl, _, err := w.timeOpen(endpoint, WithLazyConnect(), WithDialer(dial))
						if err != nil {
							t.Fatal(err)
						}

						ctx, cancel := context.WithTimeout(t.Context(), transportTimeout-time.Second)
						defer cancel()
						wantErr(t, call(ctx, cl), ErrUnavailable, ErrWrongAddress)
					})
				})
			}
		}
	}
}

// foreignServer returns a connection to a server that answers the first request with greeting, and then closes.
func foreignServer(greeting string) net.Conn {
	ours, theirs := net.Pipe()
	go func() {
		defer theirs.Close()
		_, _ = theirs.Read(make([]byte, 4096))
		_, _ = theirs.Write([]byte(greeting))
	}()
	return ours
}

// A campaign or a watch gives up only where Open has proof of a wrong setting.
func TestLazyConnectWaitsThroughOutages(t *testing.T) {
	redirectAfterSession := func(leader string) func(*network, *Client) {
		return func(w *network, cl *Client) {
			w.run("a:1", obliging)
			if err := cl.Ping(w.t.Context()); err != nil {
				w.t.Fatal(err)
			}
			synctest.Wait()
			w.run("a:1", redirectTo(leader))
			w.run("b:1", redirectTo(leader))
			disconnect(cl)
		}
	}
	for outage, begin := range map[string]func(w *network, cl *Client){
		"no node": func(*network, *Client) {},
		"no quorum, and a reused address": func(w *network, _ *Client) {
			w.run("a:1", redirectTo(""))
			w.runAs("b:1", staging, obliging)
		},
		"all addresses reused after a session": func(w *network, cl *Client) {
			w.run("a:1", obliging)
			if err := cl.Ping(w.t.Context()); err != nil {
				w.t.Fatal(err)
			}
			synctest.Wait()
			w.runAs("a:1", staging, obliging)
			w.runAs("b:1", staging, obliging)
			disconnect(cl)
		},
		"unreachable leader after a session":     redirectAfterSession("internal:1"),
		"redirect to a follower after a session": redirectAfterSession("b:1"),
	} {
		// The outage outlasts the call's first attempt.
		for name, attempt := range map[string]time.Duration{"Campaign": MaxWait, "Watch": 0} {
			t.Run(outage+"/"+name, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					w := newNetwork(t)
					cl, _, err := w.timeOpen("a:1,b:1", WithLazyConnect(), WithClusterName("prod"))
					if err != nil {
						t.Fatal(err)
					}
					begin(w, cl)

					time.AfterFunc(attempt+2*transportTimeout, func() { w.run("a:1", serving) })
					ctx, cancel := context.WithTimeout(t.Context(), attempt+time.Minute)
					defer cancel()
					if err := firstCalls[name](ctx, cl); err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}
