package systemtest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// scopedForms run a job under the lock on "job".
var scopedForms = scopedFormsOn("job")

type scopedForm func(context.Context, *client.Client, func(context.Context) error, ...client.AcquireOption) error

func scopedFormsOn(key string) map[string]scopedForm {
	return map[string]scopedForm{
		"Do": func(ctx context.Context, cl *client.Client, job func(context.Context) error, opts ...client.AcquireOption) error {
			return cl.Do(ctx, key, job, opts...)
		},
		"WithRenewalUntilRelease": func(ctx context.Context, cl *client.Client, job func(context.Context) error, opts ...client.AcquireOption) error {
			lock, err := cl.Acquire(ctx, key, append(opts, client.WithRenewalUntilRelease())...)
			if err != nil {
				return err
			}
			return errors.Join(job(lock.Context()), lock.Release(ctx))
		},
		"DoAll": func(ctx context.Context, cl *client.Client, job func(context.Context) error, opts ...client.AcquireOption) error {
			return cl.DoAll(ctx, []string{"before " + key, key}, func(ctx context.Context, _ *client.Locks) error { return job(ctx) }, opts...)
		},
		"Campaign": func(ctx context.Context, cl *client.Client, job func(context.Context) error, opts ...client.AcquireOption) error {
			ctx, resign := context.WithCancel(ctx)
			defer resign()
			return cl.Campaign(ctx, key, func(ctx context.Context, _ uint64) error {
				defer resign()
				return job(ctx)
			}, opts...)
		},
	}
}

// takeQuorumAway stops the leader and a follower. The function that it returns starts them and waits for a leader.
func takeQuorumAway(c *Cluster, stop func(*Node)) (restore func()) {
	leader := c.Leader()
	follower := c.Others(leader)[0]
	stop(follower)
	stop(leader)
	return func() {
		follower.Start()
		leader.Start()
		c.WaitLeader()
	}
}

func TestJobThatOutlastsAnOutageKeepsOthersOut(t *testing.T) {
	t.Parallel()
	for form, run := range scopedForms {
		for fault, stop := range map[string]func(*Node){"kill": (*Node).Kill, "power off": (*Node).PowerOff} {
			if testing.Short() && fault == "power off" && form != "Do" {
				continue
			}
			t.Run(form+"/"+fault, func(t *testing.T) {
				Run(t, Config{}, func(t *testing.T, c *Cluster) {
					const lease = 5 * time.Second
					cl := c.Client(client.WithHooks(client.Hooks{Safe: func(*client.Lock) { t.Error("a lost lock was reported as safe") }}))
					rival := c.Client()
					err := run(t.Context(), cl, func(ctx context.Context) error {
						for range 2 {
							restore := takeQuorumAway(c, stop)
							time.Sleep(4 * lease)
							if !errors.Is(context.Cause(ctx), client.ErrLost) {
								t.Error("the job was not told of its loss")
							}
							restore()
							_, err := rival.Acquire(t.Context(), "job", client.WithWait(3*lease), client.WithRetry())
							if !errors.Is(err, client.ErrTimeout) {
								t.Fatalf("a rival's acquire beside the running job returned %v", err)
							}
						}
						return nil
					}, client.WithLease(lease))
					if !errors.Is(err, client.ErrNotHeld) {
						t.Errorf("the lock did not stay lost: %v", err)
					}
					state, err := rival.Query(t.Context(), "job")
					check(t, err)
					if state.Token != 0 {
						t.Error("the call returned before its release, which a program that exits on the error would lose")
					}
				})
			})
		}
	}
}

func TestJobThatEndsInAnOutageFreesItsKey(t *testing.T) {
	t.Parallel()
	for form, run := range scopedForms {
		for _, endsAfter := range []time.Duration{0, client.DefaultLease} { // before and after the loss
			t.Run(fmt.Sprint(form, "/", endsAfter), func(t *testing.T) {
				Run(t, Config{}, func(t *testing.T, c *Cluster) {
					var restore func()
					_ = run(t.Context(), c.Client(), func(context.Context) error {
						restore = takeQuorumAway(c, (*Node).Kill)
						time.Sleep(endsAfter)
						return nil
					})
					time.Sleep(2 * client.DefaultLease)
					restore()
					_, err := c.Client().Acquire(t.Context(), "job", client.WithWait(2*time.Second), client.WithRetry())
					check(t, err)
				})
			})
		}
	}
}

func TestCloseAfterAnOutageFreesTheKeyWhenTheJobEnds(t *testing.T) {
	t.Parallel()
	for form, run := range scopedForms {
		t.Run(form, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				cl := c.Client()
				_ = run(t.Context(), cl, func(context.Context) error {
					restore := takeQuorumAway(c, (*Node).Kill)
					time.Sleep(client.DefaultLease)
					restore()
					time.Sleep(2 * time.Second)
					cl.Close()
					return nil
				})
				_, err := c.Client().Acquire(t.Context(), "job", client.WithWait(0))
				check(t, err)
			})
		})
	}
}
