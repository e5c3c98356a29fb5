//go:build integration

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

// powerCutEnv makes the test binary act as the writer process. Its value is the data directory.
const powerCutEnv = "HOLDFAST_TEST_POWER_CUT"

// TestPowerCut runs a process that writes as raft does, to a file system in an image file. It cuts the
// power by killing the process and continuing with a copy of the image. The copy holds what the kernel had
// written to the disk by then: everything that was synced and, because random pages are written back
// beforehand, any part of what was not. The store must reopen with everything that was acknowledged, and
// neither the term nor the vote may go back.
//
// It cannot simulate a disk that loses writes that it has acknowledged, or a torn write. TestTornBatches
// covers torn writes to the log.
func TestPowerCut(t *testing.T) {
	t.Parallel()
	if dir := os.Getenv(powerCutEnv); dir != "" {
		writeUntilKilled(t, dir)
		return
	}
	for _, store := range []string{LogStoreBolt, LogStoreWAL} {
		t.Run(store, func(t *testing.T) {
			d := newCutDisk(t)
			want := &model{}
			for cut := range *powerCuts {
				written := d.writeAndCut(cut, store)
				want.follow(t, written)
				if err := want.compare(t, filepath.Join(d.mount, "n1"), store); err != nil {
					t.Fatalf("after %d power cuts: %v\nlast operations: %s", cut+1, err, lastLines(written, 4))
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

// cutDisk is a file system on a loop device whose power can be cut.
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

// writeAndCut runs the writer briefly, cuts the power and returns the writer's output. The disk is then in
// the state in which a reboot would find it.
func (d *cutDisk) writeAndCut(cut int, store string) []byte {
	d.t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^TestPowerCut$")
	cmd.Env = append(os.Environ(), powerCutEnv+"="+filepath.Join(d.mount, "n1"), "HOLDFAST_TEST_LOG_STORE="+store, fmt.Sprintf("HOLDFAST_TEST_SEED=%d", cut))
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Start(); err != nil {
		d.t.Fatal(err)
	}
	for range d.rnd.IntN(8) + 1 {
		time.Sleep(time.Duration(d.rnd.IntN(40)) * time.Millisecond) // the writer runs meanwhile
		d.writeBack()
	}
	_ = cmd.Process.Kill()
	if err := cmd.Wait(); err == nil || cmd.ProcessState.ExitCode() != -1 {
		d.t.Fatalf("the writer exited before it was killed: %v\n%s%s", err, lastLines(stdout.Bytes(), 8), stderr.String())
	}
	d.writeBack()
	d.cut(func() {})
	return stdout.Bytes()
}

// cut replaces the disk with what has been written to it so far. end must close any open files.
func (d *cutDisk) cut(end func()) {
	d.t.Helper()
	next := d.image + ".next"
	for before := ""; ; { // copy again if the kernel wrote back pages meanwhile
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

// Fields of /sys/block/DEVICE/stat (see Documentation/block/stat.rst in Linux).
const (
	writes  = 4
	flushes = 15
)

// count returns a value that changes whenever the disk receives a request of the given kind.
func (d *cutDisk) count(requests int) string {
	stat, err := os.ReadFile("/sys/block/" + filepath.Base(d.run("findmnt", "-no", "SOURCE", d.mount)) + "/stat")
	if err != nil {
		d.t.Fatal(err)
	}
	return strings.Fields(string(stat))[requests]
}

// writeBack writes random dirty pages to the disk, in no order and without the file system's journal, as
// the kernel may at any time.
func (d *cutDisk) writeBack() {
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

// model is what the store must hold, according to the operations that it has acknowledged.
type model struct {
	first, last       uint64 // 0, 0: an empty log
	seeds             map[uint64]uint64
	term, voted, cand uint64
	inFlight          []string // the operation that began and was not reported as done
	appended, votes   int
}

// follow applies the writer's output, which has one line before each operation and one after.
func (r *model) follow(t *testing.T, stdout []byte) {
	t.Helper()
	if r.seeds == nil {
		r.seeds = map[uint64]uint64{}
	}
	r.inFlight = nil
	lines := bufio.NewScanner(bytes.NewReader(stdout))
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		switch {
		case len(f) == 0:
		case f[0] == "done":
			r.apply(r.inFlight)
			r.inFlight = nil
		case r.inFlight == nil:
			r.inFlight = f
		default:
			t.Fatalf("%q began while %q was in flight", f, r.inFlight)
		}
	}
}

func (r *model) apply(f []string) {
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

// voided is the candidate of a vote that was voided because the unsynced watermark had not recorded it.
var voided = binary.BigEndian.Uint64(noCandidate)

// compare opens the store and requires everything that was acknowledged. The operation in flight may or may
// not have happened, and an append may have happened in part. The model then adopts the disk's state.
func (r *model) compare(t *testing.T, dir, store string) error {
	t.Helper()
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) && r.term == 0 {
		return nil // the power was cut before the first write
	}
	s, err := openCutStore(t, dir, store)
	if err != nil {
		return fmt.Errorf("open the store: %w", err)
	}
	defer func() { _ = s.Close() }()
	found := &model{seeds: map[uint64]uint64{}, appended: r.appended, votes: r.votes}
	if err := found.read(s); err != nil {
		return err
	}
	may := *r
	if r.inFlight != nil {
		may.seeds = make(map[uint64]uint64)
		for k, v := range r.seeds {
			may.seeds[k] = v
		}
		may.apply(r.inFlight)
	}
	if !slices.Contains([]uint64{r.term, may.term}, found.term) {
		return fmt.Errorf("term %d was acknowledged, but the store has term %d", r.term, found.term)
	}
	if found.voted != r.voted && found.voted != may.voted || found.voted == r.voted && found.voted != may.voted && found.cand != r.cand && found.cand != voided {
		return fmt.Errorf("the vote for %d in term %d was acknowledged, but the store has one for %d in term %d", r.cand, r.voted, found.cand, found.voted)
	}
	if found.last < min(r.last, may.last) || found.last > max(r.last, may.last) {
		return fmt.Errorf("the log ended at %d (or %d), but now ends at %d", r.last, may.last, found.last)
	}
	if found.last > 0 && found.first > max(r.first, may.first) {
		return fmt.Errorf("the log began at %d, but now begins at %d", r.first, found.first)
	}
	for i := found.first; i <= found.last && i > 0; i++ {
		if got := found.seeds[i]; got != r.seeds[i] && got != may.seeds[i] {
			return fmt.Errorf("entry %d differs", i)
		}
	}
	*r = *found
	return nil
}

// The image contains direct writes whether or not they were synced, so TestPowerCut would not notice a
// missing fsync of the log. A real disk has a write cache, which must be flushed before an entry counts as
// durable.
func TestEveryAppendFlushesTheDisk(t *testing.T) {
	t.Parallel()
	d := newCutDisk(t)
	s, err := openCutStore(t, filepath.Join(d.mount, "n1"), LogStoreWAL)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	for i := uint64(1); i <= 20; i++ {
		leads, before := i%2 == 0, d.count(flushes)
		s.async.needsFollowers = func() bool { return leads }
		if err := errors.Join(s.Log.StoreLog(&raft.Log{Index: i, Term: 1}), s.WaitDurable(i, nil)); err != nil {
			t.Fatal(err)
		}
		if d.count(flushes) == before {
			t.Errorf("entry %d counts as durable without a flush of the disk's cache (leader: %v)", i, leads)
		}
	}
}
