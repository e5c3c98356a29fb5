package cluster

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/internal/testutil/bubble"
)

var (
	damageSeed   = flag.Uint64("damage.seed", 1, "seed of TestDamagedFile")
	damageRounds = flag.Int("damage.rounds", 1, "how often TestDamagedFile applies each kind of damage to each file")
)

// fileImage is the content of a file. Most of a preallocated one is trailing zeros, which data omits.
type fileImage struct {
	data []byte
	size int
}

func (f fileImage) write(t *testing.T, path string) {
	t.Helper()
	err := errors.Join(
		os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, f.data, 0o600), os.Truncate(path, int64(f.size)))
	if err != nil {
		t.Fatal(err)
	}
}

// diskImage is the content of a data directory, by path.
type diskImage map[string]fileImage

// image returns the data of a node that is not running.
func (tn *testNode) image() diskImage {
	tn.t.Helper()
	image := diskImage{}
	err := filepath.WalkDir(tn.cfg.DataDir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		image[path] = fileImage{bytes.Clone(bytes.TrimRight(data, "\x00")), len(data)}
		return err
	})
	if err != nil {
		tn.t.Fatal(err)
	}
	return image
}

// revert kills the node and replaces its data.
func (tn *testNode) revert(image diskImage) {
	tn.kill()
	tn.wipe()
	for path, f := range image {
		f.write(tn.t, path)
	}
}

// catchUp waits until the node has applied all that the leader has.
func (c *testCluster) catchUp(tn *testNode) {
	c.t.Helper()
	want := c.leader().n.replica.Applier().Index()
	eventually(c.t, tn.cfg.NodeID+" to catch up", func() bool { return tn.n.replica.Applier().Index() >= want })
}

// A layout says where a node has its newest grants.
type layout string

const (
	inLog      layout = "log"      // after its newest snapshot
	inBoth     layout = "both"     // its newest snapshot ends with the last entry
	inSnapshot layout = "snapshot" // the leader's snapshot has replaced its log
)

// damageTrial is a stopped cluster. The laggard lacks most grants, so it and the victim elect the victim, and then
// lose whatever the victim has forgotten.
type damageTrial struct {
	*testCluster
	victim, laggard, healthy *testNode

	images map[*testNode]diskImage
	tokens map[string]uint64 // by key
}

func newDamageTrial(t *testing.T, store string, where layout) *damageTrial {
	c := newClusterOn(t, 3, store).start()
	d := &damageTrial{testCluster: c, images: map[*testNode]diskImage{}, tokens: map[string]uint64{}}
	d.healthy = c.leader()
	followers := slices.DeleteFunc(c.running(), func(tn *testNode) bool { return tn == d.healthy })
	d.victim = followers[0]
	d.laggard = followers[1]
	grantSome := func() {
		for range 5 {
			key := fmt.Sprintf("key-%02d", len(d.tokens))
			d.tokens[key] = c.grant(key)
		}
		c.catchUp(d.victim)
	}
	snapshot := func() {
		if err := d.victim.n.replica.Raft().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
	}
	release := fsm.Op{Kind: fsm.KindRelease, Key: "history", Token: c.grant("history")}
	d.healthy.propose(d.healthy.n.table.Epoch(), 0, release)
	grantSome()
	c.catchUp(d.laggard)
	d.laggard.kill()
	for range storage.RetainedSnapshots {
		grantSome()
		snapshot()
	}
	switch where {
	case inLog:
		grantSome()
	case inSnapshot:
		if err := d.victim.n.store.Log.DeleteRange(1, d.victim.n.store.LastIndex()); err != nil {
			t.Fatal(err)
		}
	}
	d.victim.shutdown() // which writes the history
	d.healthy.kill()
	for _, tn := range c.nodes {
		d.images[tn] = tn.image()
	}
	return d
}

// recoverVictim runs Recover, which may fail but must not lose a lock.
func (d *damageTrial) recoverVictim() error {
	dir := filepath.Join(bubble.TempDir(d.t), "new")
	defer os.RemoveAll(dir)
	rec, err := Recover(d.victim.cfg.DataDir, dir, "", noPause)
	if err == nil && rec.Locks != len(d.tokens) {
		d.t.Fatalf("recovered %d of %d locks", rec.Locks, len(d.tokens))
	}
	return err
}

// run starts the cluster with one file of the victim replaced, or deleted if damaged is nil. It returns why Recover or
// the victim refused the data.
func (d *damageTrial) run(path string, damaged *fileImage) error {
	t := d.t
	for tn, image := range d.images {
		tn.revert(image)
	}
	if damaged != nil {
		damaged.write(t, path)
	} else if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	unrecoverable := d.recoverVictim()
	if err := d.victim.tryStart(); err != nil {
		d.checkAdvice(err)
		d.images[d.victim][path].write(t, path)
		if lost := d.recoverVictim(); lost != nil {
			t.Fatalf("the start that failed with %q has destroyed other files: %v", err, lost)
		}
		return err
	}
	d.laggard.start()
	time.Sleep(2 * time.Second)
	var refusal error
	if !d.victim.n.Leading() {
		refusal = errors.New("the victim does not lead")
	}
	d.healthy.start()
	time.Sleep(time.Second) // a starting node compares its configuration with its peers'
	if err := d.victim.n.replica.Failure(); err != nil {
		d.checkAdvice(err)
		refusal = err
	}
	if refusal != nil {
		d.victim.kill()
	}
	d.grant("after")
	for _, tn := range d.running() {
		if err := tn.n.replica.Failure(); err != nil {
			t.Fatalf("%s has stopped: %v", tn.cfg.NodeID, err)
		}
		d.catchUp(tn)
		for key, token := range d.tokens {
			if g, _ := tn.n.table.Lookup(key); g.Token != token {
				t.Fatalf("%s has lost %s", tn.cfg.NodeID, key)
			}
		}
	}
	return errors.Join(unrecoverable, refusal)
}

// checkAdvice requires the safe remedy. Damage can also look like another node's data, or a newer version's.
func (d *damageTrial) checkAdvice(err error) {
	for _, advice := range []string{storage.Remedy, "name another directory", "start that version", "delete nothing"} {
		if strings.Contains(err.Error(), advice) {
			return
		}
	}
	d.t.Fatalf("no safe remedy in: %v", err)
}

// forEachLayout runs test with both layouts on both stores. With -short, each store gets a different one of the layouts.
func forEachLayout(t *testing.T, layouts [2]layout, test func(*testing.T, *damageTrial)) {
	t.Parallel()
	for i, store := range []string{LogStoreWAL, LogStoreBolt} {
		for _, where := range layouts {
			if testing.Short() && where != layouts[i] {
				continue
			}
			simulateSub(t, store+"/"+string(where), func(t *testing.T) { test(t, newDamageTrial(t, store, where)) })
		}
	}
}

func (f fileImage) flipped(at, bit int) *fileImage {
	f.data = bytes.Clone(f.data)
	f.data[at] ^= 1 << bit
	return &f
}

// damage returns a damaged copy of the file, or nil for a deleted one.
func (f fileImage) damage(kind string, rng *rand.Rand) *fileImage {
	if kind == "delete" {
		return nil
	}
	at := rng.IntN(len(f.data))
	for bytes.HasPrefix(f.data[at:], make([]byte, 8)) { // unused space
		at = rng.IntN(len(f.data))
	}
	switch kind {
	case "flip":
		return f.flipped(at, rng.IntN(8))
	case "truncate":
		return &fileImage{f.data[:at], at}
	}
	const sector = 512
	at -= at % sector
	f.data = bytes.Clone(f.data)
	clear(f.data[at:min(at+sector, len(f.data))])
	return &f
}

// Whichever file of one node is damaged, that node refuses or recovers, no other node stops, and no grant is lost.
func TestDamagedFile(t *testing.T) {
	forEachLayout(t, [2]layout{inLog, inSnapshot}, func(t *testing.T, d *damageTrial) {
		rng := rand.New(rand.NewPCG(*damageSeed, 0))
		image := d.images[d.victim]
		served := 0
		for _, path := range slices.Sorted(maps.Keys(image)) {
			for _, kind := range slices.Repeat([]string{"flip", "zero", "truncate", "delete"}, *damageRounds) {
				if len(image[path].data) == 0 && kind != "delete" {
					continue
				}
				t.Logf("-damage.seed %d: %s %s", *damageSeed, kind, path)
				if d.run(path, image[path].damage(kind, rng)) == nil {
					served++
				}
			}
		}
		if served == 0 {
			t.Error("the victim has never led")
		}
	})
}

// runWithFlip flips a bit in each occurrence of text in the victim's last file that matches a pattern and contains it.
// bbolt keeps outdated copies of its pages.
func (d *damageTrial) runWithFlip(pattern, text string, offset int) error {
	image := d.images[d.victim]
	for _, path := range slices.Backward(slices.Sorted(maps.Keys(image))) {
		f := image[path]
		if match, _ := filepath.Match(pattern, filepath.Base(path)); !match || !bytes.Contains(f.data, []byte(text)) {
			continue
		}
		for at := range f.data {
			if bytes.HasPrefix(f.data[at:], []byte(text)) {
				f = *f.flipped(at+offset, 1)
			}
		}
		return d.run(path, &f)
	}
	d.t.Fatalf("no file %s contains %q", pattern, text)
	return nil
}

// Damage to what the node has twice, in a snapshot and in the log, blocks neither the node nor Recover.
func TestRedundantDataMayBeDamaged(t *testing.T) {
	forEachLayout(t, [2]layout{inLog, inBoth}, func(t *testing.T, d *damageTrial) {
		log := map[string]string{LogStoreWAL: "*.wal", LogStoreBolt: "raft.db"}[d.victim.cfg.LogStore]
		for _, key := range []string{"key-04", "key-07", "key-14"} { // the laggard's last entry to the snapshot's
			if err := d.runWithFlip(log, key, 0); err != nil {
				t.Errorf("the entry of %s: %v", key, err)
			}
		}
		for _, field := range []string{`"Index":`, `"Term":`, `"ConfigurationIndex":`, `"Suffrage":`, `@`} {
			if err := d.runWithFlip("meta.json", field, len(field)); err != nil {
				t.Errorf("%s in meta.json: %v", field, err)
			}
		}
	})
}

// One bit can make the log's files look like leftovers. The node must refuse to start, and keep them.
func TestDamageDoesNotDeleteTheLog(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		d := newDamageTrial(t, LogStoreWAL, inLog)
		for file, text := range map[string]string{"raft.db": "HoldfastLogStore", "wal-meta.db": "Segments"} {
			if d.runWithFlip(file, text, len(text)-1) == nil {
				t.Errorf("damage to %s went unnoticed", file)
			}
		}
	})
}

// A reverted node and a lagging one overwrite entries that the third has applied. It must not go on with its table.
func TestRevertedQuorumStopsTheIntactNode(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3).start()
		c.grant("early")
		intact := c.leader()
		others := slices.DeleteFunc(c.running(), func(tn *testNode) bool { return tn == intact })
		c.catchUp(others[0])
		c.catchUp(others[1])
		image := others[0].image()
		others[1].kill()
		for i := range 5 {
			c.grant(fmt.Sprint("lost", i))
		}
		if err := intact.n.replica.Raft().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		intact.kill()
		others[0].revert(image)
		others[0].start()
		others[1].start()
		for i := range 10 {
			c.grant(fmt.Sprint("new", i))
		}
		err := failedWithin(t, intact.start(), 10*time.Second)
		if !strings.HasPrefix(err.Error(), "log diverged") {
			t.Fatal(err)
		}
		intact.kill()
		intact.expectOpenError("log diverged", storage.Remedy)
	})
}
