//go:build integration

package clustertest

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/internal/testutil/loadtest"
)

var (
	lossFlag       = flag.String("loss", "", "packet loss rates and durations for TestPacketLoss, such as 1%=10m,2%=2m; empty skips it")
	lossBinaryFlag = flag.String("loss-binary", "", "absolute path of a holdfast binary for TestPacketLoss; empty builds the working tree")
)

const (
	// The loaded cases offer 400 acquire-release cycles per second.
	lossWorkers = 8
	lossPeriod  = 20 * time.Millisecond
)

// TestPacketLoss checks that a three-node cluster with one node down keeps its leader while packets
// between the other two are dropped at random, with default timeouts. Each rate runs idle and loaded,
// and all cases run concurrently. A machine that stalls a node for 250 ms also fails it.
func TestPacketLoss(t *testing.T) {
	if *lossFlag == "" {
		t.Skip("runs only with -loss, for example -loss 1%=10m,2%=2m")
	}
	cases, err := parseLossCases(*lossFlag)
	if err != nil {
		t.Fatal(err)
	}
	if !inNetworkNamespace(t, "-test.parallel", strconv.Itoa(2*len(cases)), "-loss", *lossFlag, "-loss-binary", *lossBinaryFlag) {
		return
	}
	for _, lc := range cases {
		for _, load := range []string{"idle", "loaded"} {
			t.Run(fmt.Sprintf("%g%%/%s", lc.percent, load), func(t *testing.T) {
				t.Parallel()
				runLossCase(t, lc, load == "loaded")
			})
		}
	}
}

type lossCase struct {
	percent  float64 // of the packets in each direction
	duration time.Duration
}

func parseLossCases(list string) (cases []lossCase, err error) {
	for item := range strings.SplitSeq(list, ",") {
		rate, length, _ := strings.Cut(item, "%=")
		percent, rateErr := strconv.ParseFloat(rate, 64)
		duration, lengthErr := time.ParseDuration(length)
		if rateErr != nil || lengthErr != nil || !(percent >= 0.01 && percent < 100) || duration <= 0 {
			return nil, fmt.Errorf("-loss %q: give a rate from 0.01%% to under 100%% and a duration, such as 1%%=10m", item)
		}
		cases = append(cases, lossCase{percent, duration})
	}
	return cases, nil
}

func runLossCase(t *testing.T, lc lossCase, loaded bool) {
	c, dead := startDegraded(t)
	firstTerm := c.WaitReady().status().Term
	live, logged := c.Others(dead), map[*Node]int{}
	for _, n := range live {
		logged[n] = len(n.Log())
	}
	dropped := dropPackets(t, live, lc.percent)

	ctx, cancel := context.WithTimeout(t.Context(), lc.duration)
	defer cancel()
	cycles := func() int { return 0 }
	if loaded {
		cycles = startFixedLoad(t, live)
	}
	lastTerm, notReady := watchStatus(ctx, t, live)

	var log string
	for _, n := range live {
		log += n.Log()[logged[n]:]
	}
	stepDowns, campaigns := strings.Count(log, "stepping down"), strings.Count(log, "heartbeat timeout reached")
	drops, done := dropped(), cycles()
	t.Logf("%s in %s: %d step-downs, %d new terms, %d follower timeouts, %d not-ready samples, %d packets dropped, %d lock cycles",
		t.Name(), lc.duration, stepDowns, lastTerm-firstTerm, campaigns, notReady, drops, done)
	if stepDowns > 0 || lastTerm != firstTerm || campaigns > 0 || notReady > 0 {
		t.Error("the cluster was not stable")
	}
	if drops == 0 || loaded && done == 0 {
		t.Error("no packet was dropped or no lock was granted: run for longer")
	}
	for _, line := range unexpectedWarnings(log, dead) {
		t.Errorf("unexpected warning: %s", line)
	}
}

// startDegraded starts three nodes with the default timeouts and kills a follower.
func startDegraded(t *testing.T) (c *Cluster, dead *Node) {
	defaults := cluster.DefaultConfig()
	c = New(t, 3, // the harness would set longer timeouts
		"--heartbeat-timeout", defaults.HeartbeatTimeout.String(), "--election-timeout", defaults.ElectionTimeout.String(),
		"--leader-lease-timeout", defaults.LeaderLeaseTimeout.String(), "--commit-timeout", defaults.CommitTimeout.String())
	if *lossBinaryFlag != "" {
		for _, n := range c.Nodes {
			n.Within = []string{"sh", "-c", `shift && exec "$0" "$@"`, *lossBinaryFlag}
		}
	}
	c.Start()
	dead = c.Others(c.WaitReady())[0]
	dead.Kill()
	return c, dead
}

// dropPackets drops a share of the packets to and from the nodes' peer ports, and returns a function
// that counts them. It drops on input, because a drop on output is reported to the sender's TCP.
func dropPackets(t *testing.T, nodes []*Node, percent float64) (count func() int) {
	var ports []string
	for _, n := range nodes {
		_, port, _ := net.SplitHostPort(n.Peer)
		ports = append(ports, port)
	}
	table := "loss" + ports[0]
	runTool(t, "nft", fmt.Sprintf(`table inet %[1]s {
		counter lost {
		}
		chain input {
			type filter hook input priority 0
			tcp dport { %[2]s } numgen random mod 10000 < %[3]d counter name lost drop
			tcp sport { %[2]s } numgen random mod 10000 < %[3]d counter name lost drop
		}
	}`, table, strings.Join(ports, ", "), int(percent*100+0.5)))
	t.Cleanup(func() { runTool(t, "nft", "delete", "table", "inet", table) })
	return func() (packets int) {
		out := runTool(t, "nft", "list", "counter", "inet", table, "lost")
		_, figure, _ := strings.Cut(out, "packets ")
		if _, err := fmt.Sscan(figure, &packets); err != nil {
			t.Fatalf("parse nft counter %q: %v", out, err)
		}
		return packets
	}
}

// startFixedLoad acquires and releases locks until the returned function is called, which counts the grants.
func startFixedLoad(t *testing.T, nodes []*Node) (cycles func() int) {
	var endpoints []string
	for _, n := range nodes {
		endpoints = append(endpoints, n.Client)
	}
	cl, err := client.Open(t.Context(), endpoints)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	ownKey := func(worker, _ int) string { return fmt.Sprint("key", worker) }
	callers := loadtest.Loop{Callers: lossWorkers, Period: lossPeriod, Key: ownKey}.Start(t, cl)
	return func() int { callers.Stop(); return len(callers.GrantsSince(time.Time{})) }
}

// watchStatus samples the nodes until ctx ends. It returns the highest term and the number of samples
// in which a node was not ready. No packet of a sample is dropped, so a late one shows that the machine
// is overloaded, which also causes step-downs. Such stalls are logged to tell the two causes apart.
func watchStatus(ctx context.Context, t *testing.T, nodes []*Node) (term uint64, notReady int) {
	const period = 100 * time.Millisecond
	for {
		due := time.Now().Add(period)
		time.Sleep(period)
		for _, n := range nodes {
			s, err := n.Status()
			if err != nil || !s.Ready {
				notReady++
			}
			term = max(term, s.Term)
		}
		if late := time.Since(due); late > period {
			t.Logf("machine stall: the sample due at %s was %s late", due.Format("15:04:05.000"), late.Round(time.Millisecond))
		}
		if ctx.Err() != nil {
			return term, notReady
		}
	}
}

// unexpectedWarnings returns the first few warnings and errors in log that are not about the dead node.
func unexpectedWarnings(log string, dead *Node) (lines []string) {
	serverID := regexp.MustCompile(dead.ID + `\.[0-9a-f]{16}`)
	for line := range strings.Lines(log) {
		if (strings.Contains(line, "level=WARN") || strings.Contains(line, "level=ERROR")) && !serverID.MatchString(line) {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines[:min(len(lines), 5)]
}

func runTool(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}
