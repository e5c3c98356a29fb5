package systemtest

import (
	"context"
	"errors"
	"log/slog"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	. "github.com/holdfast-lock/holdfast/internal/testutil/virtual"
)

// Run also fails if one of the closed client's goroutines outlives the job.
func TestJobThatOutlastsCloseKeepsOthersOut(t *testing.T) {
	t.Parallel()
	for form, run := range scopedForms {
		t.Run(form, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				const lease = 5 * time.Second
				cl := c.Client(client.WithReleaseOnClose(), client.WithLogger(nil))
				rival := c.Client()
				_ = run(t.Context(), cl, func(ctx context.Context) error {
					cl.Close()
					<-ctx.Done()
					for _, stop := range []func(*Node){(*Node).PowerOff, (*Node).Kill, (*Node).PowerOff} {
						leader := c.Leader()
						stop(leader)
						_, err := rival.Acquire(t.Context(), "job", client.WithWait(3*lease), client.WithRetry())
						if !errors.Is(err, client.ErrTimeout) {
							t.Errorf("a rival's acquire beside the running job returned %v", err)
						}
						leader.Start()
						time.Sleep(lease)
					}
					return nil
				}, client.WithLease(lease))
				_, err := rival.TryAcquire(t.Context(), "job")
				check(t, err)
			})
		})
	}
}

// stillRenewedLog is the output of a logger. It passes on the time since the loss from each warning about "job".
type stillRenewedLog chan string

var stillRenewedLine = regexp.MustCompile(`still renewed.* key=job .*since_loss=(\S+)`)

func (l stillRenewedLog) Write(line []byte) (int, error) {
	if match := stillRenewedLine.FindSubmatch(line); match != nil {
		l <- string(match[1])
	}
	return len(line), nil
}

func TestJobThatNeverReturnsIsReported(t *testing.T) {
	t.Parallel()
	breakKey := func(t *testing.T, c *Cluster, key string) {
		operator := c.Client()
		state, err := operator.Query(t.Context(), key)
		check(t, err)
		check(t, operator.ReleaseToken(t.Context(), key, state.Token))
	}
	for name, lose := range map[string]func(context.Context, *testing.T, *Cluster, *client.Client){
		"close": func(_ context.Context, _ *testing.T, _ *Cluster, cl *client.Client) { cl.Close() },
		"another key broken": func(_ context.Context, t *testing.T, c *Cluster, _ *client.Client) {
			breakKey(t, c, "before job")
		},
		"outage until the job is cancelled": func(job context.Context, _ *testing.T, c *Cluster, _ *client.Client) {
			restore := takeQuorumAway(c, (*Node).Kill)
			<-job.Done()
			restore()
		},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, Config{}, func(t *testing.T, c *Cluster) {
				const lease = 10 * time.Second
				log := make(stillRenewedLog, 100)
				cl := c.Client(client.WithLogger(slog.New(slog.NewTextHandler(log, nil))))
				_ = scopedForms["DoAll"](t.Context(), cl, func(ctx context.Context) error {
					lose(ctx, t, c, cl)
					time.Sleep(4 * lease)
					breakKey(t, c, "job") // ends the warnings
					time.Sleep(4 * lease)
					return nil
				}, client.WithLease(lease))
				var got []string
				for len(log) > 0 {
					got = append(got, <-log)
				}
				if want := []string{"10s", "30s"}; !slices.Equal(got, want) {
					t.Errorf("warnings came %v after the loss, want %v", got, want)
				}
			})
		})
	}
}
