package frontend

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/jobindex"
)

var (
	simSeed  = flag.Uint64("sim.seed", 0, "replay TestSimulation with this seed and print a trace")
	simSeeds = flag.Uint64("sim.seeds", 400, "how many seeds TestSimulation runs")
	simFirst = flag.Uint64("sim.first", 1, "the first seed that TestSimulation runs")
)

// TestSimulation runs whole clusters, each in one goroutine and in virtual time. The sequencers and lock
// tables are real; Raft, the network and the clients are generated from a seed. The package
// documentation lists what is checked.
func TestSimulation(t *testing.T) {
	if *simSeed != 0 {
		w := newSimWorld(*simSeed)
		w.trace = func(line string) { t.Log(line) }
		if err := w.run(); err != nil {
			t.Fatalf("seed %d: %v", *simSeed, err)
		}
		t.Logf("digest %x, seen %+v", w.digest, w.seen)
		return
	}
	var (
		next, done atomic.Uint64
		mu         sync.Mutex
		seen       simSeen
		wg         sync.WaitGroup
	)
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // tables are large and short-lived
	next.Store(*simFirst - 1)
	start := time.Now()
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			var local simSeen
			for seed := next.Add(1); seed < *simFirst+*simSeeds && !t.Failed(); seed = next.Add(1) {
				w := newSimWorld(seed)
				if err := w.run(); err != nil {
					t.Errorf("seed %d: %v\nreplay: go test -tags hashicorpmetrics -run 'TestSimulation$' -v ./cluster/frontend -sim.seed %[1]d", seed, err)
				}
				local.add(&w.seen)
				done.Add(1)
			}
			mu.Lock()
			defer mu.Unlock()
			seen.add(&local)
		})
	}
	wg.Wait()
	t.Logf("%d histories, %.0f per second: %+v", done.Load(), float64(done.Load())/time.Since(start).Seconds(), seen)
	if !t.Failed() && *simSeeds >= 400 {
		seen.requireAll(t)
	}
}

// TestSimulationReplays checks that a seed always produces the same history.
func TestSimulationReplays(t *testing.T) {
	for seed := uint64(1); seed <= 40; seed++ {
		a, b := newSimWorld(seed), newSimWorld(seed)
		errA, errB := a.run(), b.run()
		if a.digest != b.digest || fmt.Sprint(errA) != fmt.Sprint(errB) {
			t.Fatalf("seed %d: digests %x and %x, %v and %v", seed, a.digest, b.digest, errA, errB)
		}
	}
}

// simSeen counts events by kind, to detect a simulation that no longer exercises one of them.
type simSeen struct {
	Grants, Releases, Keeps, Expiries, Handoffs int
	Timeouts, Moved, Unknown, Orphans           int
	Terms, Deposed, Stale, Lost                 int // Lost: entries overwritten by a later leader
	Crashes, Restores, Pauses                   int
	Guessed, Forbidden, Broken, Denied, Busy    int // Guessed: tokens sent before their grant that matched it
	Shared, Delayed, Watched                    int // Shared: grants beside another holder
	Requeued                                    int // grants ahead of an earlier arrival, for time already waited
	Marked, Skipped, UnknownRuns                int // of scheduled runs
	Unheld, Outdated                            int // reports recorded without their token, and runs that a marker was too old to cover
}

func (s *simSeen) fields() []*int {
	return []*int{&s.Grants, &s.Releases, &s.Keeps, &s.Expiries, &s.Handoffs, &s.Timeouts, &s.Moved, &s.Unknown,
		&s.Orphans, &s.Terms, &s.Deposed, &s.Stale, &s.Lost, &s.Crashes, &s.Restores, &s.Pauses,
		&s.Guessed, &s.Forbidden, &s.Broken, &s.Denied, &s.Busy, &s.Shared, &s.Delayed, &s.Watched, &s.Requeued,
		&s.Marked, &s.Skipped, &s.UnknownRuns, &s.Unheld, &s.Outdated}
}

func (s *simSeen) add(o *simSeen) {
	other := o.fields()
	for i, n := range s.fields() {
		*n += *other[i]
	}
}

func (s *simSeen) requireAll(t *testing.T) {
	for _, n := range s.fields() {
		if *n == 0 {
			t.Errorf("at least one kind of event never occurred: %+v", *s)
			return
		}
	}
}

// simEvent is an action scheduled at a point in virtual time.
type simEvent struct {
	at  time.Duration
	seq uint64 // simultaneous events run in the order they were scheduled
	run func()
}

// simEvents is a binary heap, the earliest event first.
type simEvents []simEvent

func (h simEvents) less(i, j int) bool {
	return h[i].at < h[j].at || h[i].at == h[j].at && h[i].seq < h[j].seq
}

func (h *simEvents) push(e simEvent) {
	*h = append(*h, e)
	for i := len(*h) - 1; i > 0 && h.less(i, (i-1)/2); i = (i - 1) / 2 {
		(*h)[i], (*h)[(i-1)/2] = (*h)[(i-1)/2], (*h)[i]
	}
}

func (h *simEvents) pop() simEvent {
	old := *h
	top, last := old[0], len(old)-1
	old[0], old[last] = old[last], simEvent{}
	*h = old[:last]
	for i := 0; ; {
		c := 2*i + 1
		if c+1 < last && h.less(c+1, c) {
			c++
		}
		if c >= last || !h.less(c, i) {
			return top
		}
		(*h)[i], (*h)[c] = (*h)[c], (*h)[i]
		i = c
	}
}

// simWorld is the state of one simulated history.
type simWorld struct {
	rnd     *rand.Rand
	now     time.Duration // true time
	seq     uint64
	events  simEvents
	nodes   []*simNode
	clients []*simClient
	quietAt time.Duration // faults and new requests stop at this time
	cut     [simNodes][simNodes]bool
	odds    simOdds
	simChecker
	trace func(string)
	seen  simSeen
}

const (
	simNodes   = 3
	simClients = 4
	simKeys    = 3
	simLease   = 3 // seconds, the longest
)

// simOdds are the parameters drawn for each history. Some histories have one kind of fault, some have
// all.
type simOdds struct {
	slow           int      // percentage of messages and goroutine handoffs that are delayed
	lose           int      // percentage of messages between nodes that are dropped
	duplicate      int      // percentage of messages between nodes that are duplicated
	reject         int      // percentage of proposals that the log rejects
	guess          int      // percentage of requests with a guessed token
	version2       int      // percentage of requests that use an op of protocol version 2
	limits         []uint32 // of extended acquires
	keys           int      // number of keys in use
	burst          int      // the most requests that a client sends at once
	faults         []func(*simWorld)
	faultInterval  time.Duration   // mean time between faults
	actions        int             // actions per client
	actionInterval time.Duration   // mean time between a client's actions
	tight          bool            // small queues and batches
	small          bool            // minimal limits on grants, waiters and pending operations
	identities     bool            // clients have identities
	fastClock      bool            // the nodes' monotonic clocks are slewed to run a twelfth too fast
	scheduled      int             // percentage of acquires and releases that belong to scheduled runs
	exactAges      bool            // the nodes know the ages of grants
	missed         jobindex.Missed // what their index of jobs answers
}

func newSimWorld(seed uint64) *simWorld {
	w := &simWorld{rnd: rand.New(rand.NewPCG(seed, 7))}
	pick := func(n ...int) int { return n[w.rnd.IntN(len(n))] }
	w.odds = simOdds{
		slow: pick(0, 5, 30), lose: pick(0, 2, 20), duplicate: pick(0, 10), reject: pick(0, 0, 5, 25),
		guess: pick(0, 0, 5, 30), keys: pick(1, simKeys, simKeys), burst: pick(3, 3, 8), identities: pick(0, 0, 1) == 1,
		faultInterval: time.Duration(pick(150, 500, 1500)) * time.Millisecond, actions: pick(10, 25, 60),
		actionInterval: time.Duration(pick(5, 40, 150)) * time.Millisecond, tight: pick(0, 0, 1) == 1, small: pick(0, 0, 0, 1) == 1, fastClock: pick(0, 0, 0, 1) == 1,
	}
	w.odds.version2 = pick(0, 20, 60, 100)
	w.odds.limits = [][]uint32{{2}, {1, fsm.Unlimited, fsm.Unlimited}, {1, 2, 3, fsm.Unlimited}, {1}}[w.rnd.IntN(4)]
	for _, f := range simFaults {
		if w.rnd.IntN(2) == 0 {
			w.odds.faults = append(w.odds.faults, f)
		}
	}
	if seed%4 == 0 {
		w.odds.scheduled = pick(40, 90)
		w.odds.exactAges = pick(0, 1) == 1
		w.odds.missed = jobindex.Missed(w.rnd.IntN(3))
	}
	w.simChecker = newSimChecker(w)
	for i := range simNodes {
		w.nodes = append(w.nodes, newSimNode(w, i))
	}
	for i := range simClients {
		w.clients = append(w.clients, &simClient{w: w, id: i})
	}
	return w
}

// simFailure is the panic value of a failed check.
type simFailure struct{ error }

// run plays the history: first a period with faults and client requests, then a quiet period in which
// all work must finish.
func (w *simWorld) run() (err error) {
	defer func() {
		if p := recover(); p != nil {
			f, ok := p.(simFailure)
			if !ok {
				panic(p)
			}
			err = fmt.Errorf("at %v: %w", w.now, f.error)
		}
	}()
	w.nodes[w.rnd.IntN(simNodes)].campaign()
	w.heartbeat()
	for _, c := range w.clients {
		w.after(time.Duration(w.rnd.Int64N(int64(50*time.Millisecond))), c.act)
	}
	w.quietAt = time.Duration(w.odds.actions) * w.odds.actionInterval
	if len(w.odds.faults) > 0 {
		w.after(w.odds.faultInterval, w.fault)
	}
	// Waits end within 6 s and leases within 5 s, and the longest wait queue drains one lease at a time.
	end := w.quietAt + 25*time.Second
	for len(w.events) > 0 && w.now < end {
		e := w.events.pop()
		w.now = e.at
		e.run()
	}
	w.checkFinalState()
	return nil
}

func (w *simWorld) after(d time.Duration, f func()) {
	w.seq++
	w.events.push(simEvent{w.now + d, w.seq, f})
}

func (w *simWorld) chance(percent int) bool { return percent > 0 && w.rnd.IntN(100) < percent }

// shortDelay returns the duration of a fast operation: usually microseconds, sometimes up to 60 ms.
func (w *simWorld) shortDelay() time.Duration {
	if w.quiet() || !w.chance(w.odds.slow) {
		return time.Duration(w.rnd.IntN(300)) * time.Microsecond
	}
	return time.Duration(w.rnd.IntN(60)) * time.Millisecond
}

func (w *simWorld) quiet() bool { return w.now >= w.quietAt }

func (w *simWorld) logf(format string, args ...any) {
	if w.trace != nil {
		w.trace(fmt.Sprintf("%-12v ", w.now) + fmt.Sprintf(format, args...))
	}
}
