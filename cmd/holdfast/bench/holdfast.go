package bench

import (
	"context"
	"errors"

	"github.com/holdfast-lock/holdfast/client"
)

// Holdfast measures a cluster through its official client.
func Holdfast(cl *client.Client) func(int) Locker {
	return func(int) Locker {
		h := &holdfast{cl: cl}
		h.unlock = h.release
		return h
	}
}

// holdfast is one worker's.
type holdfast struct {
	cl     *client.Client
	held   *client.Lock
	unlock func(context.Context) error // made once, or each lock would allocate it
}

func (h *holdfast) Lock(ctx context.Context, key string) (_ func(context.Context) error, err error) {
	if h.held, err = h.cl.Acquire(ctx, key, client.WithWait(client.MaxWait)); err != nil {
		return nil, kind(err)
	}
	return h.unlock, nil
}

func (h *holdfast) release(ctx context.Context) error {
	if err := h.held.Release(ctx); err != nil {
		return kind(err)
	}
	return nil
}

// kind leaves out of an error what differs from one request to the next.
func kind(err error) error {
	var e *client.Error
	if errors.As(err, &e) && e.Kind != nil {
		return errors.New(e.Op + ": " + e.Kind.Error())
	}
	return err
}
