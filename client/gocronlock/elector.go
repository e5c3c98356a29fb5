package gocronlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/wire"
)

var errNotLeader = errors.New("this scheduler is not the leader")

// ElectorConfig configures an [Elector].
type ElectorConfig struct {
	// Key is the lock that the leader holds. It is required.
	Key string

	// ClockSkew bounds the difference between the schedulers' clocks. A leader resigns no sooner than this
	// after the start of a run, so that its successor does not repeat the tick. It is required.
	ClockSkew time.Duration

	// Log reports skipped ticks, which gocron does not. The default is [slog.Default].
	Log *slog.Logger
}

// Elector is a [gocron.Elector]: of the schedulers with the same key, one runs all jobs. Call [Elector.Campaign]
// once, and create every task with [Elector.NewTask].
type Elector struct {
	client *client.Client
	config ElectorConfig

	mu   sync.Mutex
	term context.Context // nil unless this scheduler leads
	runs sync.WaitGroup  // of the current term
}

// NewElector returns an elector for [gocron.WithDistributedElector], or an error if the configuration is invalid.
// It does not contact the cluster.
func NewElector(cl *client.Client, config ElectorConfig) (*Elector, error) {
	if cl == nil {
		return nil, errors.New("create gocron elector: the client is nil")
	}
	if config.ClockSkew < time.Millisecond {
		return nil, fmt.Errorf("create gocron elector: ClockSkew %s is below 1ms; use 2s for synchronized clocks",
			config.ClockSkew)
	}
	if err := wire.ValidKey(config.Key); err != nil {
		return nil, fmt.Errorf("create gocron elector: Key %q: %w", config.Key, err)
	}
	config.Log = cmp.Or(config.Log, slog.Default())
	return &Elector{client: cl, config: config}, nil
}

// Campaign takes part in the election until ctx is done and the running jobs have returned.
func (e *Elector) Campaign(ctx context.Context) error {
	return e.client.Campaign(ctx, e.config.Key, func(term context.Context, _ uint64) error {
		e.mu.Lock()
		e.term = term
		e.mu.Unlock()

		<-term.Done()

		e.mu.Lock()
		e.term = nil
		e.mu.Unlock()
		e.runs.Wait() // the key stays taken until this function returns
		return term.Err()
	})
}

// IsLeader returns nil if this scheduler leads. gocron calls it at each tick.
func (e *Elector) IsLeader(ctx context.Context) error {
	e.mu.Lock()
	leads := e.term != nil
	e.mu.Unlock()
	if leads {
		return nil
	}
	holders, err := e.client.Holders(ctx, e.config.Key)
	switch {
	case err != nil:
		e.config.Log.Error("skipped a tick: cannot find the leader", "err", err)
	case len(holders.List) == 0:
		e.config.Log.Error("skipped a tick: no scheduler leads")
	default:
		e.config.Log.Info("skipped a tick: not the leader", "holder", holders.List[0].Label)
	}
	return errNotLeader
}

// NewTask replaces gocron.NewTask. gocron does not tell an elector when a run ends, so a plain task could overlap
// with a run on the next leader. The job's context ends with the term, and client.Token returns its fencing token.
func (e *Elector) NewTask(job func(context.Context) error) gocron.Task {
	return gocron.NewTask(func(scheduled context.Context) error {
		term := e.beginRun()
		if term == nil {
			e.config.Log.Error("skipped a tick: the term has just ended")
			return errNotLeader
		}
		defer e.runs.Done()
		ctx, cancel := context.WithCancel(term)
		defer cancel()
		stop := context.AfterFunc(scheduled, cancel)
		defer stop()
		return job(ctx)
	})
}

// beginRun adds a run to the current term and returns that, or nil if there is none.
func (e *Elector) beginRun() context.Context {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.term != nil {
		e.runs.Add(1)
		e.runs.Go(func() { time.Sleep(e.config.ClockSkew) })
	}
	return e.term
}
