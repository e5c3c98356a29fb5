package history

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

// node is a lock table with a log, a snapshot and a Recorder, in virtual time.
type node struct {
	t        *testing.T
	cfg      Config
	table    *fsm.Table
	rec      *Recorder
	began    time.Time
	cluster  [16]byte
	skew     time.Duration // of the wall clock
	stopped  time.Duration // for which the cluster clock has stood still
	log      []logEntry
	snapshot []byte
	warnings bytes.Buffer
}

type logEntry struct {
	data []byte
	at   time.Time
}

func withNode(t *testing.T, test func(*node)) {
	synctest.Test(t, func(t *testing.T) {
		n := &node{t: t, began: time.Now(), cluster: [16]byte{1}}
		n.cfg = Config{Dir: filepath.Join(t.TempDir(), "history"), MaxBytes: MinBytes, Logger: slog.New(slog.NewTextHandler(&n.warnings, nil))}
		n.cfg.ClusterID = func() [16]byte { return n.cluster }
		n.start()
		defer n.stop()
		n.elect(0)
		test(n)
	})
}

// start restores the snapshot and replays the log after it.
func (n *node) start() {
	n.table = seeded.NewTable()
	n.rec = Open(n.cfg, n.table)
	if n.snapshot != nil {
		if err := n.table.Restore(bytes.NewReader(n.snapshot)); err != nil {
			n.t.Fatal(err)
		}
		n.rec.Restored()
	}
	for index := n.table.AppliedIndex() + 1; index <= uint64(len(n.log)); index++ {
		n.replay(index, false)
	}
}

func (n *node) stop() { n.rec.Close(n.t.Context()) }

// crash stops the node with only what it has written so far.
func (n *node) crash() {
	saved := n.files()
	n.stop()
	n.setFiles(saved)
}

func (n *node) files() map[string][]byte {
	synctest.Wait()
	return readFiles(n.t, n.cfg.Dir)
}

func readFiles(t *testing.T, dir string) map[string][]byte {
	files := map[string][]byte{}
	list, _ := os.ReadDir(dir)
	for _, f := range list {
		data, err := os.ReadFile(filepath.Join(dir, f.Name()))
		if err != nil {
			t.Fatal(err)
		}
		files[f.Name()] = data
	}
	return files
}

func (n *node) setFiles(files map[string][]byte) { writeFiles(n.t, n.cfg.Dir, files) }

func writeFiles(t *testing.T, dir string, files map[string][]byte) {
	check(t, os.RemoveAll(dir))
	check(t, os.MkdirAll(dir, 0o700))
	for name, data := range files {
		check(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (n *node) takeSnapshot() {
	n.rec.Checkpoint()
	view := n.table.Freeze()
	defer view.Release()
	var b bytes.Buffer
	check(n.t, view.Persist(&b))
	n.snapshot = b.Bytes()
}

func (n *node) replay(index uint64, current bool) fsm.Result {
	e := n.log[index-1]
	return n.rec.Apply(Entry{index, e.at, current}, func() fsm.Result { return n.table.Apply(index, e.data) })
}

func (n *node) apply(ops ...fsm.Op) []fsm.Outcome {
	data, err := fsm.AppendEntry(nil, &fsm.Entry{Epoch: n.table.Epoch(), Stamp: time.Since(n.began) - n.stopped, Ops: ops})
	check(n.t, err)
	n.log = append(n.log, logEntry{data, time.Now().Add(n.skew)})
	return n.replay(uint64(len(n.log)), true).Outcomes
}

// elect starts the next epoch after an outage.
func (n *node) elect(outage time.Duration) {
	time.Sleep(outage)
	n.stopped += outage
	n.apply(fsm.Op{Kind: fsm.KindTakeover, Takeover: &fsm.Takeover{NodeID: "n1", TokenFloor: 100}})
}

func grant(key string) fsm.Op {
	return fsm.Op{Kind: fsm.KindGrant, Key: key, Lease: time.Minute, Label: "web1/app/7", Addr: "10.0.0.7:40000"}
}

func end(kind fsm.Kind, key string, token uint64) fsm.Op {
	return fsm.Op{Kind: kind, Key: key, Token: token}
}

func (n *node) acquire(key string) uint64 { return n.apply(grant(key))[0].Token }

// hold holds a key for some time. It expires if that is its whole lease.
func (n *node) hold(key string, d time.Duration) {
	token, kind := n.acquire(key), fsm.KindRelease
	if time.Sleep(d); d >= time.Minute {
		kind = fsm.KindExpire
	}
	n.apply(end(kind, key, token))
}

// flood acquires and releases 200 long keys per round.
func (n *node) flood(rounds int) {
	ops := make([]fsm.Op, 200)
	for range rounds {
		for i := range ops {
			ops[i] = grant(fmt.Sprintf("flood/%0100d", i))
		}
		for i, o := range n.apply(ops...) {
			ops[i] = end(fsm.KindRelease, ops[i].Key, o.Token)
		}
		time.Sleep(time.Millisecond)
		n.apply(ops...)
	}
}

func (n *node) query(q Query) Page {
	if q.Limit == 0 {
		q.Limit = 1 << 20
	}
	page, err := n.rec.Query(n.t.Context(), q)
	check(n.t, err)
	return page
}

// describe returns a line for each row and gap, with times since the test began.
func (n *node) describe(page Page) (lines []string) {
	since := func(t *time.Time) any {
		if t == nil {
			return "?"
		}
		return t.Sub(n.began)
	}
	for _, item := range page.Items() {
		if gap := item.Gap; gap != nil {
			lines = append(lines, fmt.Sprintf("gap %v..%v %s", since(gap.From), since(&gap.To), gap.What()))
		} else {
			lines = append(lines, fmt.Sprintf("%s %v..%v %s", item.Key, since(item.StartedAt), since(&item.EndedAt), item.Outcome()))
		}
	}
	return lines
}

func (n *node) expect(q Query, want ...string) {
	n.t.Helper()
	if got := strings.Join(n.describe(n.query(q)), "\n"); got != strings.Join(want, "\n") {
		n.t.Errorf("history for %+v:\n%.2000s\nwant:\n%s", q, got, strings.Join(want, "\n"))
	}
}
