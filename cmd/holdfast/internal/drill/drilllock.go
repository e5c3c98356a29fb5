package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/rotation"
)

// drillLock keeps two production drills from taking a node each, and with them the quorum.
type drillLock struct {
	cfg      *Config
	observer *observer

	client *client.Client // nil unless it is held
	lock   *client.Lock
}

// checkFree names the holder, if the admin API shows one.
func (d *drillLock) checkFree(ctx context.Context) error {
	if !d.cfg.Production {
		return nil
	}
	return rotation.CheckNoDrill(ctx, d.cfg.Inspector.Admin)
}

// acquire does nothing outside production.
func (d *drillLock) acquire(ctx context.Context) error {
	if !d.cfg.Production {
		return nil
	}

	cl, err := d.observer.connect(ctx, client.WithReleaseOnClose()) // the default label names the host and the process
	if err != nil {
		return err
	}
	d.client = cl
	d.lock, err = cl.Acquire(ctx, rotation.DrillKey, client.WithWait(time.Second), client.WithRetry())
	switch {
	case errors.Is(err, client.ErrTimeout):
		return cmp.Or(d.checkFree(ctx), errors.New("a drill is already running: see holdfast locks --prefix "+rotation.DrillKey))
	case err != nil:
		return errCannotAcquire(err)
	}
	return nil
}

func errCannotAcquire(cause error) error {
	return fmt.Errorf("the drill must be able to acquire keys under %s: %w", keyPrefix, cause)
}

// checkHeld fails if the lock has been lost. It renews the lock, because only that reveals a break.
func (d *drillLock) checkHeld(ctx context.Context) error {
	if d.client == nil {
		return nil
	}

	_ = d.lock.Keep(ctx)
	if err := d.lock.Err(); err != nil {
		return fmt.Errorf("the drill has lost %s, so another may be running: %w", rotation.DrillKey, err)
	}
	return nil
}

func (d *drillLock) release() {
	if d.client != nil {
		d.client.Close()
		d.client = nil
	}
}
