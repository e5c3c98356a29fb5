//go:build unix

package supervise

import (
	"os"
	"os/signal"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// barrierSignal has no other sender. Its number is above those of the termination signals, and both the
// kernel and Go deliver the lowest pending signal first.
const barrierSignal = unix.SIGVTALRM

// barrierTimeout limits flushSignals, because a thread may block barrierSignal forever, as an emulator's does.
const barrierTimeout = time.Second

// barrierMu keeps concurrent callers from taking each other's barriers for their own.
var barrierMu sync.Mutex

// flushSignals returns once every termination signal that was sent to this process before the call is in
// its channel. Go delivers signals asynchronously, so the process sends itself another one as a barrier.
//
// The first barrier proves only that some thread has taken a pending signal from the kernel. That thread
// may have been preempted before its handler ran, so on Linux each thread then gets a barrier of its own.
// A handler blocks all signals, so this one cannot overtake it.
func flushSignals() {
	barrierMu.Lock()
	defer barrierMu.Unlock()

	barriers := make(chan os.Signal, 1)
	signal.Notify(barriers, barrierSignal)
	defer signal.Stop(barriers)
	awaitBarrier := func() bool {
		select {
		case <-barriers:
			return true
		case <-time.After(barrierTimeout):
			return false
		}
	}

	_ = unix.Kill(os.Getpid(), barrierSignal)
	if !awaitBarrier() {
		return
	}
	for _, thread := range threads(os.Getpid()) {
		err := signalThread(thread, barrierSignal)
		if err == nil && !awaitBarrier() {
			return
		}
	}
}
