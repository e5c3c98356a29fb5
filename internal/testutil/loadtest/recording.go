package loadtest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/internal/sleep"
	"github.com/holdfast-lock/holdfast/internal/verify"
)

// Recording is a running verify.Workload and its history.
type Recording struct {
	*verify.Recorder

	t    testing.TB
	http bool
	ctx  context.Context // done once the workload is to stop
	stop context.CancelFunc
	done sync.WaitGroup
}

// Mixed adds clients of exclusive locks, of a semaphore and of a read/write lock to a workload, and three that
// wait for their own leases to expire.
func Mixed(w *verify.Workload) {
	w.Clients, w.Keys, w.Loners = 12, []string{"key0", "key1", "key2"}, 3
	w.Sharers, w.Semaphores, w.ReadWrite = 12, []string{"semaphore"}, []string{"readwrite"}
}

// Record starts a workload, for which it provides the Recorder and the Resource. It runs until Stop, or to the
// end of the test.
func Record(t testing.TB, w verify.Workload) *Recording {
	ctx, stop := context.WithCancel(context.Background())
	r := &Recording{Recorder: verify.NewRecorder(), t: t, http: w.HTTPClients > 0, ctx: ctx, stop: stop}
	w.Recorder, w.Resource = r.Recorder, &verify.Resource{}
	r.done.Go(func() { verify.RunWorkload(ctx, w) })
	t.Cleanup(func() { stop(); r.done.Wait() })
	return r
}

// ProbeClient identifies the operations of Probe in a history. It is above the workload's client IDs.
const ProbeClient = 1000

// Probe adds a client that keeps acquiring unused keys. Without it, the history has a gap whenever all clients wait
// for an expiry, and verify.Late takes that for an outage. Failed acquires are not recorded, because no key is used
// twice. Call Probe after WarmedUp, which would mistake its grants for those over HTTP.
func (r *Recording) Probe(cl *client.Client) {
	const interval = 50 * time.Millisecond // half of the shortest gap that verify.Late counts
	r.done.Go(func() {
		for i := 0; r.ctx.Err() == nil; i++ {
			op := verify.Op{Client: ProbeClient, Kind: verify.Acquire, Key: fmt.Sprint("probe", i), Lease: time.Second}
			op.Call = r.Now()
			lock, err := cl.TryAcquire(r.ctx, op.Key, client.WithLease(op.Lease), client.WithoutRenewal())
			if err == nil {
				op.Return = r.Now()
				op.Result = verify.Acquired
				op.Token = lock.Token()
				r.Add(op)
			}
			sleep.For(r.ctx, interval)
		}
	})
}

// WarmedUp returns nil once a Mixed workload has held a key together, delayed a release and used the HTTP API,
// so that a fault meets such state.
func (r *Recording) WarmedUp() error {
	h := r.History()
	if cover := verify.Cover(h); cover.Shared == 0 || cover.Delayed == 0 {
		return fmt.Errorf("no key had several holders, or no release was delayed: %+v", cover)
	}
	// Only the wire protocol reveals an owner.
	overHTTP := func(op verify.Op) bool { return op.Result == verify.Acquired && op.Owner == 0 }
	if r.http && !slices.ContainsFunc(h.Ops, overHTTP) {
		return errors.New("no lock was granted over HTTP")
	}
	return nil
}

// Fault records a fault that lasts until the returned function is called. term returns the leader's term, which
// shows whether the fault caused a failover.
func (r *Recording) Fault(f verify.Fault, term func() uint64) (over func()) {
	before := term()
	f.From = r.Now()
	return func() {
		f.To, f.FailOver = r.Now(), term() > before
		r.AddFault(f)
		r.t.Logf("%6.2fs to %6.2fs: %s %s, failover: %v", f.From.Seconds(), f.To.Seconds(), f.Kind, f.Node, f.FailOver)
	}
}

// Stop ends the workload and returns its history.
func (r *Recording) Stop() *verify.History {
	r.stop()
	r.done.Wait()
	return r.History()
}

// Check runs every check on a history, and saves it as a test artifact if there are violations.
func Check(t testing.TB, h *verify.History, bounds verify.Options) verify.Coverage {
	t.Helper()
	const most = 20
	cover := verify.Cover(h)
	worst, looked, _ := verify.Late(h, bounds.Lateness)
	t.Logf("%+v; %d lease expiries checked, at worst %v late", cover, looked, worst)
	found := verify.All(h, bounds)
	for _, v := range found[:min(len(found), most)] {
		t.Error(v)
	}
	if len(found) > most {
		t.Errorf("and %d more", len(found)-most)
	}
	if len(found) > 0 {
		dir := t.ArtifactDir()
		t.Logf("history and visualizations in %s (error: %v)", dir, save(dir, h, found))
	}
	return cover
}

// save writes the history, and a visualization of each non-linearizable key.
func save(dir string, h *verify.History, found []verify.Violation) error {
	raw, err := json.Marshal(h)
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, "history.json"), raw, 0o644)
	}
	for _, v := range found {
		if v.Check != "linear" || err != nil {
			continue
		}
		var page *os.File
		if page, err = os.Create(filepath.Join(dir, v.Key+".html")); err == nil {
			err = errors.Join(verify.Visualize(h, v.Key, 10*time.Second, page), page.Close())
		}
	}
	return err
}

// Executed returns the operations in the log of a stopped node. whole reports whether the log begins at index 1.
func Executed(t testing.TB, dataDir string) (all []verify.Done, whole bool) {
	t.Helper()
	stopped, err := cluster.OpenStopped(dataDir)
	if err != nil {
		t.Fatal(err)
	}
	defer stopped.Close()
	kinds := map[string]verify.Kind{"granted": verify.Acquire, "released": verify.Release, "release delayed": verify.Release, "kept": verify.Keep}
	for r := range stopped.Records {
		if r.Problem != "" {
			t.Errorf("%s, log entry %d: %s", dataDir, r.Index, r.Problem)
		}
		for _, o := range r.Operations {
			d := verify.Done{
				Index: r.Index, Kind: kinds[o.Outcome], Key: o.Key, Token: o.Token, Owner: o.Owner,
				Limit: uint32(o.Limit), Slot: uint32(o.Slot), Delay: time.Duration(o.DelayMS) * time.Millisecond,
			}
			if o.Shared {
				d.Limit = verify.Unlimited
			}
			if d.Kind != "" {
				all = append(all, d)
			}
		}
	}
	return all, stopped.First == 1
}

// CheckLog compares histories with the log of a stopped node that has applied them, unless that log is compacted.
func CheckLog(t testing.TB, dataDir string, histories ...*verify.History) {
	t.Helper()
	log, whole := Executed(t, dataDir)
	if !whole {
		t.Log("the log is compacted, and cannot be compared with the histories")
		return
	}
	for _, h := range histories {
		for _, v := range verify.Log(h, log) {
			t.Error(v)
		}
	}
}
