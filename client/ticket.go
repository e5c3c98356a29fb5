package client

import (
	"context"
	"time"
)

// A Ticket is the handle of an asynchronous acquire started by [Client.Submit]. It has exactly one outcome.
// A Ticket is safe for concurrent use.
type Ticket struct {
	call acquisition

	// Guarded by Client.mu.
	lock     *Lock // the lock returned by Result
	err      error // the error returned by Result
	reported bool  // Hooks.Done has been called
}

func newTicket(done chan struct{}) *Ticket { return &Ticket{call: acquisition{call: call{done: done}}} }

// Done returns a channel that is closed when [Ticket.Result] will no longer block.
func (t *Ticket) Done() <-chan struct{} { return t.call.done }

// Result waits for the acquire to finish and returns what [Client.Acquire] would. Later calls return the
// same lock or error.
func (t *Ticket) Result() (*Lock, error) {
	<-t.call.done
	return t.collect(context.Background())
}

// Cancel aborts the acquire, and [Ticket.Done] is closed within 500 ms. [Ticket.Result] then returns
// [context.Canceled] if the lock was definitely not granted, or [ErrIndeterminate] if it was or may have
// been, in which case the client releases it. Cancel has no effect after Result has returned.
func (t *Ticket) Cancel() { t.abandon(context.Canceled, cancelGrace) }

func (t *Ticket) abandon(why error, grace time.Duration) {
	c := t.call.c
	c.lock()
	defer c.unlock()
	c.abandon(&t.call, why, grace)
}
