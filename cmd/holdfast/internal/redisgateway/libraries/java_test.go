//go:build integration && nightly && linux

package libraries

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
	"github.com/holdfast-lock/holdfast/internal/testutil/proxy"
)

func TestJavaLibraries(t *testing.T) {
	dir := t.TempDir()
	list := filepath.Join(dir, "classpath")
	prepare(t, "testdata/java", "mvn", "--batch-mode", "--quiet", "dependency:build-classpath", "-Dmdep.outputFile="+list)
	jars, err := os.ReadFile(list)
	check(t, err)
	prepare(t, "testdata/java", "javac", "-proc:none", "-cp", string(jars), "-d", dir, "Scenarios.java")
	java := runner{"java", "-ea", "-XX:TieredStopAtLevel=1", "-cp", dir + ":" + string(jars), "Scenarios"}

	for _, library := range []string{"spring", "shedlock"} {
		for _, driver := range []string{"jedis", "lettuce"} {
			t.Run(library+" with "+driver, func(t *testing.T) { java.runWithFailover(t, library, driver) })
		}
	}
	t.Run("health", func(t *testing.T) {
		c := clustertest.Start(t, 1)
		java.run(t, "health", startGateway(t, c).addr, "", steps{"stop the cluster": c.Nodes[0].Kill})
	})

	for _, renews := range []bool{false, true} {
		t.Run(fmt.Sprint("late release, renewal ", renews), func(t *testing.T) {
			if !survivesLateRelease(t, java, renews) {
				t.Error("the release has ended the adopted lock")
			}
		})
	}

	// The unsafe setting is the one that the manual warns of. It also shows that the fault takes effect.
	for _, safe := range []bool{true, false} {
		t.Run(fmt.Sprint("resent release, safeUpdate ", safe), func(t *testing.T) {
			withControl(t, func(t *testing.T, s service) {
				if kept := survivesResentRelease(t, java, s.first, safe); kept != safe {
					t.Errorf("the next holder's lock has survived: %v", kept)
				}
			})
		})
	}
}

// survivesLateRelease delays Spring Integration's release between the gateway and the node until the process has locked
// again. As after packet loss, new connections recover before the old ones.
func survivesLateRelease(t *testing.T, java runner, renews bool) (kept bool) {
	c := clustertest.Start(t, 1)
	var recovered atomic.Bool
	network := startProxy(t, c.Endpoints(), func(*bufio.Reader) (string, error) {
		return strconv.FormatBool(recovered.Load()), nil
	})
	old := network.Link("false")
	g, direct := startGatewayFor(t, network.Addr()), startGateway(t, c)

	java.run(t, "late-release", g.addr, strconv.FormatBool(renews), steps{
		"delay": func() {
			clustertest.Eventually(t, func() error {
				if renews && c.Nodes[0].Locks("").Locks[0].LeaseMS%2 == 0 { // see "Abandoning" in wire/PROTOCOL.md
					return errors.New("the lock was not renewed")
				}
				return nil
			})
			old.Set(proxy.Faults{Up: proxy.Flow{Hold: true}})
		},
		"reconnect": func() { recovered.Store(true) },
		"deliver": func() {
			old.Set(proxy.Faults{})
			time.Sleep(2 * time.Second) // a release that is spared leaves no trace to wait for
			taken, err := direct.rdb.SetNX(t.Context(), "app:job", "rival", longTTL).Result()
			check(t, err)
			kept = !taken
		},
	})
	return kept
}

// survivesResentRelease breaks ShedLock's connection when its release has been executed, and a rival has the key.
func survivesResentRelease(t *testing.T, java runner, g *gateway, safeUpdate bool) bool {
	const key = "job-lock:default:job"
	network := startProxy(t, g.addr, nil)
	link := network.Link("")

	java.run(t, "resent-release", network.Addr(), strconv.FormatBool(safeUpdate), steps{
		"lose replies": func() { link.Set(proxy.Faults{Down: proxy.Flow{Hold: true}}) },
		"take over": func() {
			clustertest.Eventually(t, func() error {
				if !g.rdb.SetNX(t.Context(), key, "rival", longTTL).Val() {
					return errors.New("the lock was not released")
				}
				return nil
			})
			link.End(proxy.Orderly)
			link.Set(proxy.Faults{})
		},
	})
	return g.rdb.Get(t.Context(), key).Val() == "rival"
}
