//go:build integration && nightly

package rotation

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster/node"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/monitor/advisory"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// These tests run in virtual time, but take too much CPU for the fast tier.

var withoutHandovers = virtual.Config{Tune: func(cfg *node.Config) { cfg.Cluster.LeaderHandover = false }}

// startBlockedJobs starts jobs that cannot reach n2, at every phase of the renewal interval.
func (s *site) startBlockedJobs() {
	for i := range 5 {
		host := fmt.Sprint("blocked", i)
		s.block(host, 2)
		s.startJob(host)
		time.Sleep(time.Second)
	}
}

func TestVoterThatNoClientReachesFails(t *testing.T) {
	for want, cfg := range map[string]virtual.Config{"was unreachable for its clients": {}, "did not renew until": withoutHandovers} {
		t.Run(want, func(t *testing.T) {
			onSite(t, cfg, func(s *site) {
				s.startBlockedJobs()
				s.expect(n2Fails, "n2 failed: .*"+want, "the leader is n1\n$")

				s.Net.Heal()
				s.expect(allPass)
			})
		})
	}
}

func TestJobsSurviveTheDeathOfTheCommand(t *testing.T) {
	onSite(t, virtual.Config{}, func(s *site) {
		dial := s.admin.Dial
		s.admin.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == s.Nodes[1].Client {
				s.t.Error("the client port is used before the jobs have followed")
			}
			return dial(ctx, network, addr)
		}
		s.startBlockedJobs()
		s.triggers["n2 leads"] = s.Net.Host(operatorHost).Crash
		s.expect(stopped, `run "holdfast leader transfer n1"`)
		time.Sleep(client.DefaultLease)
	})
}

func TestInterruptMovesTheLeadershipBack(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.startBlockedJobs()
		s.triggers["n2 leads"] = func() { s.interrupt() }
		s.expect(stopped, "the leader is n1\nerror: .*canceled")
	})
}

func TestRetreatWithoutTheVotersAdminPort(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.startBlockedJobs()
		s.triggers["n2 leads"] = func() { s.block(operatorHost, 2) }
		s.expect(stopped, "the leader is n1\nerror: n2 could not be tested")
	})
}

func TestRetreatWithoutTheFirstLeader(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.block("a", 3)
		s.startJob("a")
		s.triggers["n3 leads"] = s.Nodes[0].PowerOff
		s.expect(n3Fails, "until n2 took over", "the leader is n2\n$")
	})
}

// By default, a node accepts changes only from its own machine. To ask a faulty voter first would delay the transfer
// that takes the leadership from it.
func TestEveryTransferCanBeUndone(t *testing.T) {
	cfg := virtual.Config{Tune: func(cfg *node.Config) { cfg.Admin.RemoteChanges = false }}
	onSite(t, cfg, func(s *site) {
		s.expect("", "error: changes are accepted from this machine only")

		local := s.Nodes[0]
		s.block("a", 3)
		s.startJob("a")
		var faultyVoterLeads atomic.Bool
		s.triggers["n3 leads"] = func() { faultyVoterLeads.Store(true) }
		s.admin.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if faultyVoterLeads.Load() && addr == net.JoinHostPort(s.Nodes[2].Host, "7422") {
				s.t.Error("a request went to n3, which accepts no changes from here")
			}
			return s.Net.Host(local.Host).Dial(ctx, network, addr)
		}
		s.expect(n3Fails)
	})
}

func TestLongLeaseIsTested(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.block("a", 2)
		s.startJob("a", client.WithLease(time.Minute))
		s.expect(n2Fails, "watching 1 grant for about 20s")
	})
}

// The long lease keeps the voter in the lead for longer than the new job would survive.
func TestJobIsProtectedBeforeItsFirstRenewal(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.startJob("a", client.WithLease(45*time.Second))
		s.block("b", 3)
		s.triggers["n2 passed"] = func() { s.startJob("b") }
		s.expect(n3Fails, "n3 failed: the holder of b ")
	})
}

func TestHoldersWithOtherHabitsAreNotBlamedOnTheVoter(t *testing.T) {
	onSite(t, virtual.Config{}, func(s *site) {
		s.triggers["n2 can lead"] = func() {
			rare := s.startJob("rare", client.WithoutRenewal())
			go func() {
				for sleep.For(s.t.Context(), 10*time.Second) {
					_ = rare.Keep(s.t.Context())
				}
			}()
			s.startJob("never", client.WithoutRenewal())
			delete(s.jobs, "never")
		}
		s.expect(allPass, "took the leadership from n3", "n3 passed")
	})
}

func TestShortLeaseIsAnnounced(t *testing.T) {
	onSite(t, virtual.Config{}, func(s *site) {
		term := s.Term()
		s.startJob("a", client.WithLease(3*time.Second))
		s.triggers["warning: a voter that fails may stop jobs"] = func() { time.AfterFunc(4*time.Second, s.interrupt) }
		s.expect("", `such as a \(`)
		if s.Term() != term {
			s.t.Error("the operator had no time to react")
		}
	})
}

// The blocked job's key sorts after all others.
func TestManyGrantsHideNoOther(t *testing.T) {
	for blocked, count := range map[string]int{"a-z": 600, "b": 2100} {
		t.Run(blocked, func(t *testing.T) {
			onSite(t, withoutHandovers, func(s *site) {
				cl := s.Client()
				var wg sync.WaitGroup
				for i := range count {
					wg.Go(func() {
						if _, err := cl.Acquire(s.t.Context(), fmt.Sprint("a-", i)); err != nil {
							s.t.Error(err)
						}
					})
				}
				wg.Wait()

				s.block(blocked, 2)
				s.startJob(blocked)
				output := s.expect(n2Fails, "the holder of "+blocked)
				if strings.Contains(output, "too many grants") != (count > 2000) {
					s.t.Error(output)
				}
			})
		})
	}
}

func TestJobThatStartsBetweenAttemptsIsProtected(t *testing.T) {
	onSite(t, withoutHandovers, func(s *site) {
		s.startJob("long", client.WithLease(2*time.Minute))
		s.startJob("a")
		s.block("b", 2)
		s.triggers["n2 leads"] = func() { s.crash("a") }
		s.triggers["warning: the renewals of a "] = func() { s.startJob("b") }
		s.expect(n2Fails, "the holder of b ")
	})
}

// Each of these looks like a new job that cannot renew, unless its client is known for that.
func TestLocksThatAreLeftToExpireEndNoTest(t *testing.T) {
	for name, oneClient := range map[string]bool{"one client": true, "a client for each": false} {
		t.Run(name, func(t *testing.T) {
			onSite(t, virtual.Config{}, func(s *site) {
				s.startJob("a")
				ctx, stop := context.WithCancel(s.t.Context())
				var wg sync.WaitGroup
				wg.Go(func() {
					for sleep.For(ctx, 2*time.Second) {
						key := fmt.Sprint(time.Now().UnixNano())
						label := map[bool]string{true: "one", false: key}[oneClient]
						if cl, err := client.Open(ctx, s.Endpoints(), s.Options(client.WithLabel(label))...); err == nil {
							_, _ = cl.Acquire(ctx, key, client.WithoutRenewal())
							cl.Close()
						}
					}
				})
				time.Sleep(3 * time.Second)

				output := s.expect(allPass)
				if strings.Contains(output, "took the leadership") == oneClient || strings.Contains(output, "are not watched") == oneClient {
					s.t.Error(output)
				}
				stop()
				wg.Wait()
			})
		})
	}
}

func TestFailoverThatBecomesUnsafeEndsAtTheFirstLeader(t *testing.T) {
	var free atomic.Int64
	free.Store(1 << 30)
	tune := func(cfg *node.Config) {
		cfg.MeasureDisk = func(string) advisory.Disk { return advisory.Disk{Bytes: new(free.Load())} }
	}
	onSite(t, virtual.Config{Tune: tune}, func(s *site) {
		s.triggers["n2 can lead"] = func() {
			free.Store(0)
			time.Sleep(6 * time.Second)
		}
		s.expect("passed not_tested not_tested", "the leader is n1\nerror: n3 could not be tested: a failover is not safe")
	})
}

func TestSlowVoterIsOnlyANote(t *testing.T) {
	onSite(t, virtual.Config{}, func(s *site) {
		s.startJob("a", client.WithLease(30*time.Second))
		s.triggers["n2 leads"] = func() { s.Nodes[1].SetDiskLatency(100 * time.Millisecond) }
		s.expect("handed_over passed passed", "n2 was slow in term", "clients not tested: n2; the leader is n1\n$",
			"the addresses of n2 were not checked, because it handed over\n")
	})
}

func TestAnotherOperatorsTransferIsNotBlamedOnTheVoter(t *testing.T) {
	onSite(t, virtual.Config{}, func(s *site) {
		s.startJob("a")
		s.triggers["n2 leads"] = func() { s.Transfer(s.Nodes[2]) }
		s.expect(allPass, "trying n2 again: the leadership has moved to n3")
	})
}

func TestAdvertisedAddresses(t *testing.T) {
	fields := map[string]func(*node.Config) *string{
		"client": func(cfg *node.Config) *string { return &cfg.Cluster.AdvertiseClientAddr },
		"http":   func(cfg *node.Config) *string { return &cfg.Cluster.AdvertiseHTTPAddr },
		"admin":  func(cfg *node.Config) *string { return &cfg.Cluster.AdvertiseAdminAddr },
	}
	for _, c := range []struct{ port, host, outcomes, want string }{
		{"client", "n2.test", n3Fails, "leads to another node"},
		{"http", "n2.test", n3Fails, "leads to another node"},
		{"admin", "n2.test", n3Fails, "leads to another node"},
		{"client", "n1.other", n3Fails, "leads to another node"},
		{"http", "n1.other", n3Fails, "leads to another node"},
		{"admin", "n1.other", n3Fails, "leads to another node"},
		{"client", "nowhere", allPass, "of n3 cannot be checked from here"},
		{"client", "127.0.0.1", allPass, "of n3 .* loopback"},
	} {
		t.Run(c.port+" "+c.host, func(t *testing.T) {
			cfg := withN3(func(cfg *node.Config) {
				addr := fields[c.port](cfg)
				*addr = strings.Replace(*addr, "n3.test", c.host, 1)
			})
			onSite(t, cfg, func(s *site) {
				s.Neighbor(virtual.Config{Name: "other", Nodes: 1})
				s.expect(c.outcomes, "--advertise-"+c.port+"-addr "+c.host+`:\d+ `+c.want, "the leader is n1\n$")
			})
		})
	}
}

func TestRefusals(t *testing.T) {
	rules := filepath.Join(t.TempDir(), "access.yaml")
	written := os.WriteFile(rules, []byte("clients: {a}\n"), 0o600)
	access, err := new(secure.Reloader).Access(rules)
	if err := errors.Join(written, err); err != nil {
		t.Fatal(err)
	}
	free := func(bytes int64) func(*node.Config) {
		return func(cfg *node.Config) {
			cfg.MeasureDisk = func(string) advisory.Disk { return advisory.Disk{Bytes: &bytes} }
		}
	}

	for want, c := range map[string]struct {
		tune     func(*node.Config)
		outcomes string
	}{
		"not safe: --access-file differs.*; n3: ": {func(cfg *node.Config) { cfg.FrontEnd.Access = access }, ""},
		"warning: --max-waiters differs":          {func(cfg *node.Config) { cfg.FrontEnd.MaxWaiters++ }, allPass},
		"not safe: the disk of n3":                {free(15 << 20), ""},
		"warning: the disk of n3":                 {free(17 << 20), allPass},
		"not safe: n3 is not ready":               {func(cfg *node.Config) { cfg.Admin.ReadyDelay = time.Hour }, ""},
	} {
		t.Run(want, func(t *testing.T) {
			onSite(t, withN3(c.tune), func(s *site) { s.expect(c.outcomes, want) })
		})
	}

	t.Run("pause", func(t *testing.T) {
		onSite(t, virtual.Config{}, func(s *site) {
			s.PauseGrants(time.Hour)
			s.expect("", "not safe: the cluster grants no new locks")
		})
	})
}
