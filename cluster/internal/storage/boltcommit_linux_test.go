//go:build integration

package storage

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"go.etcd.io/bbolt"
)

// boltCommitEnv makes the test binary commit one transaction. Its value is the bbolt file.
const boltCommitEnv = "HOLDFAST_TEST_BOLT_COMMIT"

// After a crash, resync takes a meta page as proof that the pages to which it refers are durable.
func TestBoltSyncsPagesBeforeTheMetaPage(t *testing.T) {
	t.Parallel()
	if path := os.Getenv(boltCommitEnv); path != "" {
		runtime.LockOSThread() // strace counts the calls of each thread separately
		commitToBolt(t, path)
		return
	}
	if out, err := exec.Command("strace", "true").CombinedOutput(); err != nil {
		t.Skipf("NOT TESTED: the order of bbolt's writes needs strace: %v %s", err, out)
	}

	path := filepath.Join(t.TempDir(), boltName)
	for range 3 { // until pages are reused, because a commit that extends the file has one more fsync
		commitToBolt(t, path)
	}

	got, err := traceBoltCommit(t, path)
	want := []string{"pages", "fsync", "meta page", "fsync"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("a commit made the calls %q, want %q: %v", got, want, err)
	}

	for nth, want := range map[string][]string{"1": want[:2], "2": want} {
		got, err := traceBoltCommit(t, path, "-e", "inject=fsync,fdatasync:error=EIO:when="+nth)
		if err == nil || !slices.Equal(got, want) {
			t.Errorf("a commit whose fsync %s fails made the calls %q and returned %v, want %q and an error", nth, got, err, want)
		}
	}
}

// commitToBolt commits a transaction that writes several pages.
func commitToBolt(t *testing.T, path string) {
	t.Helper()
	db, err := bbolt.Open(path, 0o600, boltOptions())
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucketIfNotExists([]byte(logsBucket))
		if err != nil {
			return err
		}
		return bucket.Put([]byte("key"), make([]byte, os.Getpagesize()))
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
}

// tracedCall matches a write with its offset, or an fsync, in the output of strace -s 0.
var tracedCall = regexp.MustCompile(`(pwrite64)\(\d+, [^,]+, \d+, (\d+)|f(?:data)?sync\(`)

// traceBoltCommit runs commitToBolt in another process, and returns its writes and fsyncs, and its failure.
// Consecutive writes to pages other than the meta pages count as one.
func traceBoltCommit(t *testing.T, path string, straceFlags ...string) ([]string, error) {
	t.Helper()
	cmd := exec.Command("strace", slices.Concat(
		[]string{"-f", "-qq", "-s", "0", "-P", path, "-e", "signal=none", "-e", "trace=pwrite64,fsync,fdatasync"},
		straceFlags,
		[]string{os.Args[0], "-test.run=^" + t.Name() + "$"})...)
	cmd.Env = append(os.Environ(), boltCommitEnv+"="+path)
	out, err := cmd.CombinedOutput()
	t.Cleanup(func() {
		if t.Failed() { // an injected failure would mislead in the log of a passing test
			t.Logf("%s:\n%s", cmd, out)
		}
	})

	var calls []string
	for _, match := range tracedCall.FindAllStringSubmatch(string(out), -1) {
		isWrite := match[1] != ""
		offset, _ := strconv.Atoi(match[2])
		switch {
		case !isWrite:
			calls = append(calls, "fsync")
		case offset < boltMetaPages*os.Getpagesize():
			calls = append(calls, "meta page")
		default:
			calls = append(calls, "pages")
		}
	}
	return slices.CompactFunc(calls, func(a, b string) bool { return a == "pages" && b == "pages" }), err
}
