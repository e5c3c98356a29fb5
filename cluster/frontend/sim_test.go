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
)

var (
	simSeed  = flag.Uint64("sim.seed", 0, "replay TestSimulation with this one seed and print what happens")
	simSeeds = flag.Uint64("sim.seeds", 300, "how many seeds TestSimulation runs")
	simFirst = flag.Uint64("sim.first", 1, "the first of them")
)

// TestSimulation runs whole clusters, each in one goroutine and in virtual time:
// the sequencers and lock tables are the real ones; Raft, the network and the
// clients are made up from a seed. DESIGN.md says what is checked.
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
			var mine simSeen
			for seed := next.Add(1); seed < *simFirst+*simSeeds && !t.Failed(); seed = next.Add(1) {
				w := newSimWorld(seed)
				if err := w.run(); err != nil {
					t.Errorf("seed %d: %v\nreplay: go test -tags hashicorpmetrics -run 'TestSimulation$' -v ./cluster/frontend -sim.seed %[1]d", seed, err)
				}
				mine.add(&w.seen)
				done.Add(1)
			}
			mu.Lock()
			defer mu.Unlock()
			seen.add(&mine)
		})
	}
	wg.Wait()
	t.Logf("%d histories, %.0f a second: %+v", done.Load(), float64(done.Load())/time.Since(start).Seconds(), seen)
	if !t.Failed() && *simSeeds >= 300 {
		seen.requireAll(t)
	}
}

// TestSimulationReplays: one seed is one history, whenever it is run.
func TestSimulationReplays(t *testing.T) {
	for seed := uint64(1); seed <= 40; seed++ {
		a, b := newSimWorld(seed), newSimWorld(seed)
		errA, errB := a.run(), b.run()
		if a.digest != b.digest || fmt.Sprint(errA) != fmt.Sprint(errB) {
			t.Fatalf("seed %d: digests %x and %x, %v and %v", seed, a.digest, b.digest, errA, errB)
		}
	}
}

// simSeen counts what happened: a simulation in which nothing does proves nothing.
type simSeen struct {
	Grants, Releases, Keeps, Expiries, Handoffs int
	Timeouts, Moved, Unknown, Orphans           int
	Terms, Deposed, Stale, Lost                 int // Lost: entries that no later leader had
	Crashes, Restores, Pauses                   int
	Guessed, Forbidden, Broken, Denied, Busy    int // Guessed: tokens that were named before their grant, and found it
}

func (s *simSeen) fields() []*int {
	return []*int{&s.Grants, &s.Releases, &s.Keeps, &s.Expiries, &s.Handoffs, &s.Timeouts, &s.Moved, &s.Unknown,
		&s.Orphans, &s.Terms, &s.Deposed, &s.Stale, &s.Lost, &s.Crashes, &s.Restores, &s.Pauses,
		&s.Guessed, &s.Forbidden, &s.Broken, &s.Denied, &s.Busy}
}

func (s *simSeen) add(o *simSeen) {
	theirs := o.fields()
	for i, n := range s.fields() {
		*n += *theirs[i]
	}
}

func (s *simSeen) requireAll(t *testing.T) {
	for _, n := range s.fields() {
		if *n == 0 {
			t.Errorf("something was never seen: %+v", *s)
			return
		}
	}
}

// simEvent is something that happens at a moment of virtual time.
type simEvent struct {
	at  time.Duration
	seq uint64 // events of one moment happen in the order they were made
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

// simWorld is one history.
type simWorld struct {
	rnd     *rand.Rand
	now     time.Duration // true time
	seq     uint64
	events  simEvents
	nodes   []*simNode
	clients []*simClient
	quietAt time.Duration // no more faults from then on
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

// simOdds are drawn for each history: some have one kind of fault, some have all.
type simOdds struct {
	slow           int // of 100 messages and hand-overs between goroutines, how many are late
	lose           int // of 100 messages between nodes
	duplicate      int // of 100 messages between nodes, how many come twice
	reject         int // of 100 proposals, how many the log turns away
	guess          int // of 100 requests, how many name a token that their client was not given
	keys           int // that are asked for
	burst          int // the most requests that a client sends at once
	faults         []func(*simWorld)
	faultInterval  time.Duration // between two faults
	actions        int           // of each client
	actionInterval time.Duration // between two of them
	tight          bool          // small queues and batches
	small          bool          // room for next to nothing
	identities     bool          // clients have identities
	fastClock      bool          // a time service has the nodes' monotonic clocks run a twelfth too fast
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
	for _, f := range simFaults {
		if w.rnd.IntN(2) == 0 {
			w.odds.faults = append(w.odds.faults, f)
		}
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

// simFailure is what a check that fails panics with.
type simFailure struct{ error }

// run plays the history to its end: faults and clients first, then a time
// without either in which everything has to come to rest.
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
	// Waits end within 6 s and leases within 5; the longest queue of a key is
	// worked off one lease after another.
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

// shortDelay is the time that something short takes: mostly next to none.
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
