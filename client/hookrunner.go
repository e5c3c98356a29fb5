package client

import (
	"reflect"
	"runtime"
	"sync"
	"sync/atomic"
)

// A hookRunner runs queued events one at a time, also for all clients of a Sharded, and knows which one is running.
type hookRunner struct {
	turn    chan struct{} // held while an event runs; unlike a mutex, it lets a test's virtual time advance
	started uint32        // the number of the latest event; guarded by turn
	running atomic.Uint32 // the number of the event that is running, or 0
}

func newHookRunner() *hookRunner { return &hookRunner{turn: make(chan struct{}, 1)} }

// run calls event once no other event is running.
func (r *hookRunner) run(event func()) {
	r.turn <- struct{}{}
	r.started = max(r.started+1, 1) // it may wrap around
	r.running.Store(r.started)

	callHook(event)

	r.running.Store(0)
	<-r.turn
}

// callHook calls f in a stack frame that isInsideHook recognizes.
func callHook(f func()) { f() }

var callHookName = sync.OnceValue(func() string { return runtime.FuncForPC(reflect.ValueOf(callHook).Pointer()).Name() })

// isInsideHook reports whether callHook is among the callers on this goroutine. Only the stack can show that: a hook gets
// no context, and its Lock is the one that the program's other goroutines use at the same time.
func isInsideHook() bool {
	callers := make([]uintptr, 32)
	n := runtime.Callers(0, callers)
	for n == len(callers) {
		callers = make([]uintptr, 2*n)
		n = runtime.Callers(0, callers)
	}

	frames := runtime.CallersFrames(callers[:n])
	for {
		frame, more := frames.Next()
		if frame.Function == callHookName() {
			return true
		}
		if !more {
			return false
		}
	}
}
