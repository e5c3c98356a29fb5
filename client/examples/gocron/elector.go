package main

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/holdfast-lock/holdfast/client"
)

var errNotLeader = errors.New("this scheduler is not the leader")

// Elector is a gocron.Elector: of the schedulers with the same Key, one runs all jobs. Call Campaign once, and
// create every task with NewTask. All exported fields are required.
type Elector struct {
	Client *client.Client
	Log    *slog.Logger // gocron discards the errors of an elector
	Key    string

	// ClockSkew bounds the difference between the schedulers' clocks. A leader resigns no sooner than this
	// after the start of a run, so that its successor does not repeat the tick.
	ClockSkew time.Duration

	mu   sync.Mutex
	term context.Context // nil unless this scheduler leads
	runs sync.WaitGroup  // of the current term
}

// Campaign takes part in the election until ctx is done and the running jobs have returned.
func (e *Elector) Campaign(ctx context.Context) error {
	return e.Client.Campaign(ctx, e.Key, func(term context.Context, _ uint64) error {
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
	holders, err := e.Client.Holders(ctx, e.Key)
	switch {
	case err != nil:
		e.Log.Error("skipped a tick: cannot find the leader", "err", err)
	case len(holders.List) == 0:
		e.Log.Error("skipped a tick: no scheduler leads")
	default:
		e.Log.Info("skipped a tick: not the leader", "holder", holders.List[0].Label)
	}
	return errNotLeader
}

// NewTask replaces gocron.NewTask. gocron does not tell an elector when a run ends, so a plain task could overlap
// with a run on the next leader. The job's context ends with the term, and client.Token returns its fencing token.
func (e *Elector) NewTask(job func(context.Context) error) gocron.Task {
	return gocron.NewTask(func(scheduled context.Context) error {
		term := e.beginRun()
		if term == nil {
			e.Log.Error("skipped a tick: the term has just ended")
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
		e.runs.Go(func() { time.Sleep(e.ClockSkew) })
	}
	return e.term
}
