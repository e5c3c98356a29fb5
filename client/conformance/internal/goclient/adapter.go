// Package goclient is the conformance adapter of the Go client.
package goclient

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
)

// held is what client.Lock and client.Locks have in common.
type held interface {
	Err() error
	Lost() <-chan struct{}
	Release(context.Context) error
}

// An Adapter executes commands with package client. The zero value is ready for an open command.
type Adapter struct {
	client *client.Client
	locks  sync.Map // command ID to held, or to the channel that ends a function
	events adapter.Events
}

var errFailed = errors.New("the function failed")

// Handle is an [adapter.Handler].
func (a *Adapter) Handle(ctx context.Context, cmd adapter.Command, emit func(adapter.Reply)) adapter.Reply {
	target, _ := a.locks.Load(cmd.Target)
	switch cmd.Op {
	case "open":
		return result(a.open(ctx, cmd))
	case "acquire":
		lock, err := a.client.Acquire(ctx, cmd.Key, options(cmd)...)
		if err != nil {
			return result(err)
		}
		reply := adapter.Reply{Token: lock.Token(), Slot: lock.Slot()}
		if cmd.Forget {
			a.client = nil
			runtime.GC()
		} else {
			a.hold(cmd, lock, emit)
		}
		return reply
	case "acquire_all":
		locks, err := a.client.AcquireAll(ctx, cmd.Keys, options(cmd)...)
		if err == nil {
			a.hold(cmd, locks, emit)
		}
		return result(err)
	case "campaign":
		return result(a.campaign(ctx, cmd, emit))
	case "once":
		ran, err := a.client.Once(ctx, cmd.Key, millis(cmd.PeriodMS), a.function(cmd, emit), options(cmd)...)
		reply := result(err)
		reply.Ran = ran
		return reply
	case "run":
		return result(a.client.Do(ctx, cmd.Key, a.function(cmd, emit), options(cmd)...))
	case "finish":
		target.(chan bool) <- cmd.Fail
		return adapter.Reply{}
	case "close":
		a.client.Close()
		return adapter.Reply{}
	case "events":
		return a.events.Reply()
	case "check":
		return adapter.Reply{Held: target.(held).Err() == nil}
	case "release":
		if cmd.DelayMS != 0 {
			return result(target.(*client.Lock).ReleaseAfter(ctx, millis(cmd.DelayMS)))
		}
		return result(target.(held).Release(ctx))
	case "renew_token":
		_, err := a.client.KeepToken(ctx, cmd.Key, cmd.Token, millis(cmd.LeaseMS))
		return result(err)
	case "watch":
		for holders, err := range a.client.Watch(ctx, cmd.Key) {
			if err != nil {
				return result(err)
			}
			list := []adapter.Holder{}
			for _, h := range holders.List {
				list = append(list, adapter.Holder{Token: h.Token, Value: h.Value})
			}
			emit(adapter.Reply{ID: cmd.ID, Holders: list})
		}
	}
	return adapter.Reply{Error: adapter.Unimplemented}
}

func (a *Adapter) open(ctx context.Context, cmd adapter.Command) (err error) {
	var opts []client.Option
	if cmd.Cluster != "" {
		opts = append(opts, client.WithClusterName(cmd.Cluster))
	}
	if cmd.ConnectMS != 0 {
		opts = append(opts, client.WithDialTimeout(time.Duration(cmd.ConnectMS)*time.Millisecond))
	}
	if cmd.Secret != "" {
		opts = append(opts, client.WithSecret(cmd.Secret))
	}
	if cmd.ReleaseOnClose {
		opts = append(opts, client.WithReleaseOnClose())
	}
	if cmd.Hooks {
		opts = append(opts, client.WithHooks(client.Hooks{
			Done:         func(op, key string, _ time.Duration, err error) { a.events.Done(op, key, err == nil) },
			Jeopardy:     func(l *client.Lock, _ error) { a.events.Add("jeopardy " + l.Key()) },
			Safe:         func(l *client.Lock) { a.events.Add("safe " + l.Key()) },
			Connected:    func(string) { a.events.Add("connected") },
			Disconnected: func(string, error) { a.events.Add("disconnected") },
			Lost: func(l *client.Lock, _ error) {
				if l.Err() != nil {
					a.events.Add("lost " + l.Key())
				}
			},
		}))
	}
	if cmd.Cert != "" {
		if err := cmd.SetEnv(); err != nil {
			return err
		}
		a.client, err = client.OpenFromEnv(ctx, opts...)
		return err
	}
	if cmd.CA != "" {
		pem, err := os.ReadFile(cmd.CA)
		if err != nil {
			return err
		}
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(pem)
		opts = append(opts, client.WithTLS(&tls.Config{RootCAs: roots}))
	}
	a.client, err = client.Open(ctx, cmd.Endpoints, opts...)
	return err
}

func (a *Adapter) campaign(ctx context.Context, cmd adapter.Command, emit func(adapter.Reply)) error {
	f := a.function(cmd, emit)
	return a.client.Campaign(ctx, cmd.Key, func(ctx context.Context, _ uint64) error { return f(ctx) }, options(cmd)...)
}

// function returns one that replies with its token and waits for finish.
func (a *Adapter) function(cmd adapter.Command, emit func(adapter.Reply)) func(context.Context) error {
	fail := make(chan bool)
	a.locks.Store(cmd.ID, fail)
	return func(ctx context.Context) error {
		context.AfterFunc(ctx, func() { emit(adapter.Reply{Lost: cmd.ID}) })
		emit(adapter.Reply{ID: cmd.ID, Token: client.Token(ctx)})
		if <-fail {
			return errFailed
		}
		return nil
	}
}

func (a *Adapter) hold(cmd adapter.Command, lock held, emit func(adapter.Reply)) {
	a.locks.Store(cmd.ID, lock)
	if cmd.Unwatched {
		return
	}
	go func() {
		<-lock.Lost()
		emit(adapter.Reply{Lost: cmd.ID})
	}()
}

func options(cmd adapter.Command) []client.AcquireOption {
	opts := []client.AcquireOption{
		client.WithLease(millis(cmd.LeaseMS)), client.WithValue(cmd.Value),
		client.WithAtLeast(millis(cmd.AtLeastMS)), client.WithAtMost(millis(cmd.AtMostMS)),
	}
	if !cmd.UnsetWait {
		opts = append(opts, client.WithWait(millis(cmd.WaitMS)))
	}
	if cmd.NoRenew {
		opts = append(opts, client.WithoutRenewal())
	}
	if cmd.Retry {
		opts = append(opts, client.WithRetry())
	}
	if cmd.Limit != 0 {
		opts = append(opts, client.WithLimit(cmd.Limit))
	}
	if cmd.Listed {
		opts = append(opts, client.WithListing())
	}
	if cmd.Shared {
		opts = append(opts, client.WithShared())
	}
	return opts
}

func millis(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func result(err error) adapter.Reply {
	if err == nil {
		return adapter.Reply{}
	}
	for _, kind := range []struct {
		err  error
		name string
	}{
		{client.ErrIndeterminate, adapter.Indeterminate},
		{client.ErrTimeout, adapter.Timeout},
		{client.ErrBusy, adapter.Busy},
		{client.ErrNotHeld, adapter.NotHeld},
		{client.ErrRefused, adapter.Refused},
		{client.ErrUnavailable, adapter.Unavailable},
		{client.ErrClosed, adapter.Closed},
		{client.ErrUnknownRun, adapter.UnknownRun},
		{client.ErrNotRecorded, adapter.NotRecorded},
		{errFailed, adapter.Failed},
		{context.Canceled, adapter.Cancelled},
	} {
		if errors.Is(err, kind.err) {
			return adapter.Reply{Error: kind.name, Message: err.Error()}
		}
	}
	return adapter.Reply{Error: fmt.Sprintf("%T", err), Message: err.Error()}
}
