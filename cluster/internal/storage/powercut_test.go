package storage

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

var powerCuts = flag.Int("powercuts", 10, "how many power cuts TestPowerCut makes for each log store")

// powerCutEnv makes the test binary the writer whose power is cut: its value is
// the data directory.
const powerCutEnv = "HOLDFAST_TEST_POWER_CUT"

// TestPowerCut writes as raft does from a process of its own, onto a file system in
// an image file. The power is cut by killing the process and going on with a copy
// of the image: it has what the kernel had written to the disk by then, which is
// what was synced and, since some pages are pushed out at random beforehand, any
// part of what was not. The stores must open again with all that had been
// acknowledged, and neither the term nor the vote may go back.
//
// What this cannot show is a disk that loses what it said it had written, and a write
// that was done in part: TestTornBatches does that to the log.
func TestPowerCut(t *testing.T) {
	t.Parallel()
	if dir := os.Getenv(powerCutEnv); dir != "" {
		writeUntilKilled(t, dir)
		return
	}
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		t.Run(store, func(t *testing.T) {
			d := newCutDisk(t)
			want := &record{}
			for cut := range *powerCuts {
				written := d.writeAndCut(cut, store)
				want.follow(t, written)
				if err := want.compare(t, filepath.Join(d.mount, "n1"), store); err != nil {
					t.Fatalf("after %d power cuts: %v\nthe last it did: %s", cut+1, err, lastLines(written, 4))
				}
			}
			t.Logf("%d power cuts, %d entries and %d votes acknowledged, term %d", *powerCuts, want.appended, want.votes, want.term)
		})
	}
}

func lastLines(b []byte, n int) string {
	lines := strings.Split(strings.TrimSpace(string(b)), "\n")
	return strings.Join(lines[max(len(lines)-n, 0):], " / ")
}

// cutDisk is a file system that can be cut off from its power.
type cutDisk struct {
	t            *testing.T
	image, mount string
	rnd          *rand.Rand
}

func newCutDisk(t *testing.T) *cutDisk {
	t.Helper()
	dir := t.TempDir()
	d := &cutDisk{t: t, image: filepath.Join(dir, "image"), mount: filepath.Join(dir, "disk"), rnd: rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 1))}
	if err := os.Mkdir(d.mount, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(d.image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(d.image, 256<<20); err != nil {
		t.Fatal(err)
	}
	for _, cmd := range [][]string{{"mkfs.ext4", "-q", "-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0", d.image}, {"mount", "-o", "loop", d.image, d.mount}} {
		if out, err := exec.Command(cmd[0], cmd[1:]...).CombinedOutput(); err != nil {
			t.Skipf("NOT TESTED: a power cut needs root and a loop device: %s: %v %s", strings.Join(cmd, " "), err, out)
		}
	}
	t.Cleanup(func() { d.run("umount", d.mount) })
	return d
}

func (d *cutDisk) run(cmd ...string) string {
	d.t.Helper()
	out, err := exec.Command(cmd[0], cmd[1:]...).CombinedOutput()
	if err != nil {
		d.t.Fatalf("%s: %v %s", strings.Join(cmd, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// writeAndCut lets the writer write for a moment, cuts the power, and returns what the
// writer said. The disk is then as it would be found.
func (d *cutDisk) writeAndCut(cut int, store string) []byte {
	d.t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestPowerCut$")
	cmd.Env = append(os.Environ(), powerCutEnv+"="+filepath.Join(d.mount, "n1"), "HOLDFAST_TEST_LOG_STORE="+store, fmt.Sprintf("HOLDFAST_TEST_SEED=%d", cut))
	var said, complaints bytes.Buffer
	cmd.Stdout, cmd.Stderr = &said, &complaints
	if err := cmd.Start(); err != nil {
		d.t.Fatal(err)
	}
	for range d.rnd.IntN(8) + 1 {
		time.Sleep(time.Duration(d.rnd.IntN(40)) * time.Millisecond) // of the writer's life
		d.pushOut()
	}
	_ = cmd.Process.Kill()
	if err := cmd.Wait(); err == nil || cmd.ProcessState.ExitCode() != -1 {
		d.t.Fatalf("the writer ended by itself: %v\n%s%s", err, lastLines(said.Bytes(), 8), complaints.String())
	}
	d.pushOut()
	d.cut(func() {})
	return said.Bytes()
}

// cut goes on with what the disk has by now. end closes the files that are still open.
func (d *cutDisk) cut(end func()) {
	d.t.Helper()
	next := d.image + ".next"
	for before := ""; ; { // the kernel may be writing by itself
		if now := d.count(writes); now == before {
			break
		} else {
			before = now
		}
		d.run("cp", "--sparse=always", d.image, next)
	}
	end()
	d.run("umount", d.mount)
	if err := os.Rename(next, d.image); err != nil {
		d.t.Fatal(err)
	}
	d.run("mount", "-o", "loop", d.image, d.mount)
}

// Places in a disk's statistics (the kernel's Documentation/block/stat.rst).
const (
	writes  = 4
	flushes = 15
)

// count is a number that changes when the disk gets such a request.
func (d *cutDisk) count(requests int) string {
	stat, err := os.ReadFile("/sys/block/" + filepath.Base(d.run("findmnt", "-no", "SOURCE", d.mount)) + "/stat")
	if err != nil {
		d.t.Fatal(err)
	}
	return strings.Fields(string(stat))[requests]
}

// pushOut writes some dirty pages of some files to the disk, in no order and without
// the file system's journal: as the kernel may at any time.
func (d *cutDisk) pushOut() {
	var all []string
	_ = filepath.Walk(d.mount, func(path string, info os.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			all = append(all, path)
		}
		return nil // files come and go
	})
	for _, path := range all {
		f, err := os.Open(path)
		if err != nil {
			continue
		}
		for range d.rnd.IntN(4) {
			from := d.rnd.Int64N(64) << 12
			_ = unix.SyncFileRange(int(f.Fd()), from, (d.rnd.Int64N(16)+1)<<12, unix.SYNC_FILE_RANGE_WRITE|unix.SYNC_FILE_RANGE_WAIT_AFTER)
		}
		_ = f.Close()
	}
}

// record is what the writer's stores must hold, by what it was told.
type record struct {
	first, last       uint64 // 0, 0: an empty log
	seeds             map[uint64]uint64
	term, voted, cand uint64
	doing             []string // said to begin, not said to be done
	appended, votes   int
}

// follow takes over what the writer has said: a line before each operation and one after.
func (r *record) follow(t *testing.T, said []byte) {
	t.Helper()
	if r.seeds == nil {
		r.seeds = map[uint64]uint64{}
	}
	r.doing = nil
	lines := bufio.NewScanner(bytes.NewReader(said))
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		switch {
		case len(f) == 0:
		case f[0] == "done":
			r.apply(r.doing)
			r.doing = nil
		case r.doing == nil:
			r.doing = f
		default:
			t.Fatalf("%q while %q", f, r.doing)
		}
	}
}

func (r *record) apply(f []string) {
	n := make([]uint64, 4)
	for i, s := range f[1:] {
		_, _ = fmt.Sscan(s, &n[i])
	}
	switch f[0] {
	case "append":
		for i := n[0]; i <= n[1]; i++ {
			r.seeds[i] = n[2]
		}
		if r.last == 0 {
			r.first = n[0]
		}
		r.last = n[1]
		r.appended += int(n[1] - n[0] + 1)
	case "tail":
		r.last = n[0] - 1
		if r.last < r.first {
			r.first, r.last = 0, 0
		}
	case "head":
		r.first = n[0] + 1
	case "term":
		r.term = n[0]
	case "vote":
		r.voted, r.cand = n[0], n[1]
		r.votes++
	}
}

// nobody is a candidate that the node is not sure of: the mark, which is not synced, had not come so far.
var nobody = binary.BigEndian.Uint64(noCandidate)

// compare opens the stores and demands all that was acknowledged. What was under way
// may have happened or not, an append also in part; the record then follows the disk.
func (r *record) compare(t *testing.T, dir, store string) error {
	t.Helper()
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) && r.term == 0 {
		return nil // it was cut before it had written a thing
	}
	s, err := openCutStores(t, dir, store)
	if err != nil {
		return fmt.Errorf("the stores do not open: %w", err)
	}
	defer func() { _ = s.Close() }()
	found := &record{seeds: map[uint64]uint64{}, appended: r.appended, votes: r.votes}
	if err := found.read(s); err != nil {
		return err
	}
	may := *r
	if r.doing != nil {
		may.seeds = make(map[uint64]uint64)
		for k, v := range r.seeds {
			may.seeds[k] = v
		}
		may.apply(r.doing)
	}
	if !slices.Contains([]uint64{r.term, may.term}, found.term) {
		return fmt.Errorf("term %d was acknowledged, %d is there", r.term, found.term)
	}
	if found.voted != r.voted && found.voted != may.voted || found.voted == r.voted && found.voted != may.voted && found.cand != r.cand && found.cand != nobody {
		return fmt.Errorf("the vote for %d in term %d was acknowledged, one for %d in %d is there", r.cand, r.voted, found.cand, found.voted)
	}
	if found.last < min(r.last, may.last) || found.last > max(r.last, may.last) {
		return fmt.Errorf("the log ended at %d (or %d), it ends at %d", r.last, may.last, found.last)
	}
	if found.last > 0 && found.first > max(r.first, may.first) {
		return fmt.Errorf("the log began at %d, it begins at %d", r.first, found.first)
	}
	for i := found.first; i <= found.last && i > 0; i++ {
		if got := found.seeds[i]; got != r.seeds[i] && got != may.seeds[i] {
			return fmt.Errorf("entry %d is another", i)
		}
	}
	*r = *found
	return nil
}

// An image has what was written past the page cache, synced or not, so TestPowerCut would not miss a sync of the
// log. But a disk has a cache too: it must have been told to empty that before an entry counts as stored.
func TestEveryAppendFlushesTheDisk(t *testing.T) {
	t.Parallel()
	d := newCutDisk(t)
	s, err := openCutStores(t, filepath.Join(d.mount, "n1"), LogStoreWAL)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	for i := uint64(1); i <= 20; i++ {
		leads, before := i%2 == 0, d.count(flushes)
		s.early.others = func() bool { return leads }
		if err := errors.Join(s.Log.StoreLog(&raft.Log{Index: i, Term: 1}), s.WaitDurable(i, nil)); err != nil {
			t.Fatal(err)
		}
		if d.count(flushes) == before {
			t.Errorf("entry %d counts as stored, and may be in the disk's cache; the node leads: %v", i, leads)
		}
	}
}
