package clustertest

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/holdfast-lock/holdfast/internal/testutil/waitfor"
)

// ownerMarks has the mark of each running test that has started a process.
var ownerMarks sync.Map

// ownerMark returns an environment entry that identifies the processes of a test, and kills all that still have it when
// the test ends. A script's background jobs inherit it even if they leave its process group or session.
func ownerMark(t testing.TB) string {
	stored, known := ownerMarks.LoadOrStore(t, "CLUSTERTEST_OWNER="+rand.Text())
	mark := stored.(string)
	if known {
		return mark
	}

	t.Cleanup(func() {
		ownerMarks.Delete(t)
		// A process may fork before it is killed, so only a pass that finds none is the last.
		if err := waitfor.Real(Patience, func() error { return killMarked(mark) }); err != nil {
			t.Error(err)
		}
	})
	return mark
}

// killMarked sends SIGKILL to each process with the mark, and returns an error if there was one. It needs /proc.
func killMarked(mark string) (err error) {
	files, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, file := range files {
		environ, _ := os.ReadFile(file) // empty if the process has exited
		if !bytes.Contains(environ, []byte(mark)) {
			continue
		}

		pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		process, _ := os.FindProcess(pid) // never fails on Unix
		_ = process.Kill()
		_ = process.Release()
		err = fmt.Errorf("process %d outlives its test", pid)
	}
	return err
}
