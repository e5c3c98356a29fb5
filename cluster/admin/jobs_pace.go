package admin

import (
	"bufio"
	"io"
	"time"

	"github.com/holdfast-lock/holdfast/internal/jobindex"
)

// A list of jobs is read and written in steps, with a sleep after each. While all cores are busy, the Go runtime polls the
// network only every 10 ms, which would delay each step of a commit. runtime.Gosched would not help, because it leaves
// no core idle.
const (
	jobsPerStep  = 1024
	bytesPerStep = 64 << 10
	stepPause    = 250 * time.Microsecond
)

// readInSteps returns at most limit jobs whose keys sort behind after. read returns the next part of the list, which may
// be empty although the list continues.
func readInSteps(after string, limit int, read func(after string) jobindex.List) jobindex.List {
	list := read(after)
	parts := [][]jobindex.Job{list.Jobs}
	found := len(list.Jobs)
	for list.Next != "" && found <= limit {
		time.Sleep(stepPause)
		list = read(list.Next)
		parts = append(parts, list.Jobs)
		found += len(list.Jobs)
	}

	list.Jobs = make([]jobindex.Job, 0, found) // not nil, which would be null in JSON
	for _, part := range parts {
		list.Jobs = append(list.Jobs, part...)
	}
	if found > limit {
		list.Jobs = list.Jobs[:limit]
		list.Next = list.Jobs[limit-1].Key
	}
	return list
}

// newPacedWriter returns a writer that pauses after every bytesPerStep bytes. The caller must flush it.
func newPacedWriter(w io.Writer) *bufio.Writer {
	return bufio.NewWriterSize(pausingWriter{w}, bytesPerStep)
}

// pausingWriter sleeps after each write.
type pausingWriter struct{ out io.Writer }

func (w pausingWriter) Write(p []byte) (int, error) {
	n, err := w.out.Write(p)
	time.Sleep(stepPause)
	return n, err
}
