package logging

import (
	"bytes"
	"io"
	"sync/atomic"
	"time"
)

// Writer is a non-blocking log output. The reader of the log may stall, for example a collector that
// is down or a terminal after Ctrl-S. A blocking write would then stall raft and the front end while
// the node remains leader.
type Writer struct {
	out     io.Writer
	warnf   func(format string, args ...any) // reports dropped lines; may block
	lines   chan []byte                      // nil requests a signal on written
	dropped atomic.Int64
	written chan struct{}
}

// maxLogLines is the size of the buffer. Lines that do not fit are dropped and counted.
const maxLogLines = 4096

// NewWriter returns a Writer for out that reports dropped lines to warnf.
func NewWriter(out io.Writer, warnf func(format string, args ...any)) *Writer {
	w := &Writer{out: out, warnf: warnf, lines: make(chan []byte, maxLogLines), written: make(chan struct{}, 1)}
	go w.run()
	return w
}

func (w *Writer) run() {
	for line := range w.lines {
		if line == nil {
			w.written <- struct{}{}
			continue
		}
		_, _ = w.out.Write(line)
		if n := w.dropped.Swap(0); n > 0 {
			w.warnf("dropped %d log lines because the log output was blocked", n)
		}
	}
}

func (w *Writer) Write(line []byte) (int, error) {
	select {
	case w.lines <- bytes.Clone(line):
	default:
		w.dropped.Add(1)
	}
	return len(line), nil
}

// Flush waits up to a second for buffered lines to be written. It is called once, at exit.
func (w *Writer) Flush() {
	timeout := time.After(time.Second)
	select {
	case w.lines <- nil:
	case <-timeout:
		return
	}
	select {
	case <-w.written:
	case <-timeout:
	}
}
