package bench

import (
	"context"
	"errors"

	"github.com/holdfast-lock/holdfast/client"
)

// Holdfast returns Lockers that use a holdfast cluster through the Go client. opts apply to every acquire.
func Holdfast(cl *client.Client, opts ...client.AcquireOption) func(int) Locker {
	opts = append([]client.AcquireOption{client.WithWait(client.MaxWait)}, opts...)
	return func(int) Locker {
		h := &holdfast{cl: cl, opts: opts}
		h.unlock = h.release
		return h
	}
}

// holdfast is the Locker of one worker.
type holdfast struct {
	cl     *client.Client
	opts   []client.AcquireOption
	held   *client.Lock
	unlock func(context.Context) error // bound once, to avoid an allocation per lock
}

func (h *holdfast) Lock(ctx context.Context, key string) (_ func(context.Context) error, err error) {
	if h.held, err = h.cl.Acquire(ctx, key, h.opts...); err != nil {
		return nil, errorKind(err)
	}
	return h.unlock, nil
}

func (h *holdfast) release(ctx context.Context) error {
	if err := h.held.Release(ctx); err != nil {
		return errorKind(err)
	}
	return nil
}

// errorKind strips the request-specific details from an error.
func errorKind(err error) error {
	var e *client.Error
	if !errors.As(err, &e) || e.Kind == nil {
		return err
	}
	kind := e.Kind
	if errors.Is(err, client.ErrUnsupported) { // more telling than its kind, a refusal
		kind = client.ErrUnsupported
	}
	return errors.New(e.Op + ": " + kind.Error())
}
