//go:build linux

package conformance

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/holdfast-lock/holdfast/internal/tests/clustertest"
)

var clientsFlag = flag.String("clients", "", "comma-separated `names` of the columns of TestJobs; the default is all")

// A jobClient is a column of the table.
type jobClient struct {
	name, adapter string
	holderOnly    bool // its adapter cannot wait for a key
	terminates    bool // it ends a job whose lock is lost, where a library can only tell it to stop
	hasGIL        bool // its renewals and its job's threads take turns at one interpreter lock
}

// jobClients returns the clients that the flags select, and whose toolchain is installed.
func jobClients(t testing.TB) []jobClient {
	if *adapterFlag != "" {
		return []jobClient{{name: "adapter", adapter: *adapterFlag}}
	}
	const python = `exec "${PYTHON:-python3}" client/python/conformance/`
	binary := " " + quote(clustertest.Binary(t))
	official := []jobClient{
		{name: "go", adapter: self(t, "adapter")},
		{name: "python", adapter: python + "adapter.py", hasGIL: true},
		{name: "asyncio", adapter: python + "adapter_aio.py", hasGIL: true},
		{name: "node", adapter: "exec client/typescript/conformance/adapter"},
		{name: "lock", adapter: self(t, "lock") + binary, holderOnly: true, terminates: true},
		{name: "gateway", adapter: self(t, "gateway") + binary, holderOnly: true},
		{name: "java", adapter: "exec client/java/conformance/adapter"}, // last, so that its cached DNS answers are newest
	}
	selected := official
	if *clientsFlag != "" {
		selected = nil
		for name := range strings.SplitSeq(*clientsFlag, ",") {
			i := slices.IndexFunc(official, func(c jobClient) bool { return c.name == name })
			if i < 0 {
				t.Fatalf("-clients: no client is named %q; see client/conformance/README.md", name)
			}
			selected = append(selected, official[i])
		}
	}
	return slices.DeleteFunc(selected, func(c jobClient) bool { return !canRun(t, c.name+" adapter", c.adapter) })
}

// rowSlots limits the number of rows that run at once. Each has about 20 processes, and a JVM that lacks CPU
// cannot finish a TLS handshake within the default time limit.
var rowSlots = make(chan struct{}, 4)

// TestJobs checks "One job at a time" in docs/guarantees.md for all clients side by side, and prints a table.
// It is not parallel: the clients have their default time limits, which the load of the other tests could exceed.
func TestJobs(t *testing.T) { runJobs(t, *adapterFlag != "") }

// runJobs runs the whole table, or only the rows for each change, and those more briefly.
func runJobs(t *testing.T, wholeTable bool) {
	skipWithoutOwnDNS(t)
	if *adapterFlag != "" {
		skipWithoutJobSupport(t, *adapterFlag)
	}
	clients := jobClients(t)
	var rows []jobFault
	var names []string
	for _, f := range jobFaults {
		if f.eachChange || wholeTable {
			rows = append(rows, f)
			names = append(names, f.name)
		}
	}

	table := make([][]outcome, len(rows))
	concurrently(t, rowSlots, names, func(t *testing.T, i int) {
		defer reportFailure(t)
		for _, k := range runRow(t, rows[i], clients, wholeTable) {
			table[i] = append(table[i], k.outcome)
			stoppedNeedlessly := k.stopped && !rows[i].mayStop
			if k.overlap || k.starved > 0 || stoppedNeedlessly {
				t.Errorf("%s: %s\n%s", k.key, k.outcome, k.transcripts())
			}
		}
	})
	printTable(names, clients, table)
}

// skipWithoutJobSupport skips the test if an adapter lacks one of the optional parts that every row needs.
func skipWithoutJobSupport(t *testing.T, adapterCommand string) {
	probe := testCase{run: func(c *trial) {
		n, _, _ := c.waitingWithFiles()
		job := c.send("campaign", command{Key: "job", LeaseMS: long})
		c.await("an acquire", func() bool { return job.done() || c.poll(n, "A") != nil })
		if job.done() {
			job.optional()
		}
	}}
	if f := try(t, adapterCommand, probe); f != nil {
		t.Fatalf("%s\n%s", f.message, f.transcript)
	}
}

// runRow takes one contest per client through a fault.
func runRow(t *testing.T, f jobFault, clients []jobClient, wholeTable bool) []*contest {
	b := startTestbed(t, f.partition)
	b.waitReady()
	contests := startContests(b, clients)

	f.inject(b)
	b.waitReady()
	if wholeTable {
		time.Sleep(succession)
	} else {
		waitForRenewals(b, len(contests))
	}

	for _, k := range contests {
		k.finishJob()
	}
	anyWaits := func() bool { return slices.ContainsFunc(contests, func(k *contest) bool { return len(k.waiting) > 0 }) }
	for start := time.Now(); anyWaits() && time.Since(start) < succession; time.Sleep(20 * time.Millisecond) {
		for _, k := range contests {
			k.passKey()
		}
	}
	return contests
}

// waitForRenewals shortens the wait for an overlap. It returns once the remaining lease has grown for that many keys, each
// by a renewal or a grant to a rival, and at the latest after the time of a succession.
func waitForRenewals(b *testbed, keys int) {
	remaining := map[string]int64{}
	extended := map[string]bool{}
	leader := b.cluster.WaitLeader()
	for start := time.Now(); len(extended) < keys && time.Since(start) < succession; time.Sleep(100 * time.Millisecond) {
		for _, lock := range leader.Locks("").Locks {
			if before, ok := remaining[lock.Key]; ok && lock.RemainingMS > before {
				extended[lock.Key] = true
			}
			remaining[lock.Key] = lock.RemainingMS
		}
	}
	settle() // lets a rival report its start
}

// starting lets one row at a time start its adapters, which takes most of its CPU time.
var starting sync.Mutex

// startContests returns once every client's job runs, and all rivals are queued at the leader.
func startContests(b *testbed, clients []jobClient) (contests []*contest) {
	starting.Lock()
	defer starting.Unlock()
	open := func(h *host) { h.open(h.files.openCommand(b.endpoints...)) }
	open(b.witness)
	for _, c := range clients {
		k := &contest{key: c.name, terminates: c.terminates, holder: b.addHost("the job of "+c.name, c.adapter), others: []*host{b.witness}}
		k.holder.hasGIL = c.hasGIL
		if !c.holderOnly {
			rival := b.addHost("the rival of "+c.name, c.adapter)
			open(rival)
			k.others = append(k.others, rival)
		}
		contests = append(contests, k)
	}

	// The holders connect last, so that their cached DNS answers are still new when the fault begins.
	rivals := 0
	for _, k := range contests {
		open(k.holder)
		k.startJob()
		rivals += len(k.waiting)
	}
	clustertest.Eventually(b.t, func() error {
		if queued := b.waitReady().Waiters; queued != rivals {
			return fmt.Errorf("%d of %d rivals are queued", queued, rivals)
		}
		return nil
	})
	return contests
}

// printTable prints the rows that ran to their end, and the totals.
func printTable(rows []string, clients []jobClient, table [][]outcome) {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	defer w.Flush()
	fmt.Fprint(w, "fault")
	for _, c := range clients {
		fmt.Fprint(w, "\t", c.name)
	}
	var jobs, overlaps, stopped, starved int
	for i, outcomes := range table {
		if len(outcomes) > 0 {
			fmt.Fprint(w, "\n", rows[i])
		}
		for _, o := range outcomes {
			fmt.Fprint(w, "\t", o)
			jobs++
			starved += o.starved
			if o.overlap {
				overlaps++
			}
			if o.stopped {
				stopped++
			}
		}
	}
	fmt.Fprintf(w, "\njobs: %d, overlaps: %d, stopped jobs: %d, rivals that never ran: %d\n", jobs, overlaps, stopped, starved)
}
