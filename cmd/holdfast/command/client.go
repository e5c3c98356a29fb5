package command

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/settings"
	"github.com/holdfast-lock/holdfast/wire"
	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// clientErrors maps client errors to exit codes. An error that matches several, such as a timeout
// caused by an unreachable cluster, gets the first.
var clientErrors = []struct {
	err  error
	code int
}{
	{client.ErrIndeterminate, ExitIndeterminate},
	{client.ErrTimeout, ExitTimeout},
	{client.ErrBusy, ExitBusy},
	{client.ErrNotHeld, ExitNotHeld},
	{client.ErrRefused, ExitRefused},
	{client.ErrUnavailable, ExitUnavailable},
	{client.ErrClosed, ExitUnavailable},
	{context.DeadlineExceeded, ExitUnavailable},
}

// endpointsFlag adds --endpoints and the credential flags to a command. The caller must load the
// returned table.
func (a *app) endpointsFlag(cmd *cobra.Command) (*[]string, *settings.Table) {
	endpoints := devAddrs(devBasePort, 0)
	t := settings.New()
	t.List(&endpoints, "endpoints", "host:port,...", "Client addresses of the nodes; one is enough, but list all so that the command works while a node is down")
	a.credentialSettings(t)
	a.bind(cmd, t)
	return &endpoints, t
}

// dial opens a client. A malformed address is a configuration error.
func dial(ctx context.Context, endpoints []string, opts ...client.Option) (*client.Client, error) {
	if len(endpoints) == 0 {
		return nil, configf("--endpoints is empty: list the nodes' client addresses, for example 127.0.0.1:7420")
	}
	for _, addr := range endpoints {
		if _, err := tcp.NormalizeEndpoint(addr, tcp.DefaultClientPort); err != nil {
			return nil, configf("--endpoints: %v", err)
		}
	}
	auth, err := credentialsOf(ctx).clientOptions()
	if err != nil {
		return nil, err
	}
	cl, err := client.Open(ctx, endpoints, append(auth, opts...)...)
	return cl, connectError(err)
}

// connectError rewords an error from client.Open, and makes a refusal of a TLS mismatch.
func connectError(err error) error {
	failed, ok := errors.AsType[*client.Error](err)
	if !ok {
		return err
	}
	if errors.Is(err, client.ErrTLS) {
		return failf(ExitRefused, "connect: %v", clarifyTLSError(failed.Cause))
	}
	reworded := *failed
	reworded.Op = "connect" // Open sends a ping, which the user did not ask for
	return &reworded
}

// clarifyTLSError adds the remedy to a failed TLS handshake with a client port.
func clarifyTLSError(err error) error {
	switch {
	case errors.As(err, new(*wire.Refusal)):
		return errNodeRequiresTLS
	case errors.As(err, new(tls.RecordHeaderError)):
		return errNodeWithoutTLS
	}
	return clarifyTransportError(err)
}

// dialUntil is dial for commands that wait for a lock. While there is no leader it retries until the
// deadline, as requests that are already waiting do, and prints one notice.
func (a *app) dialUntil(ctx context.Context, endpoints []string, until time.Time, opts ...client.Option) (*client.Client, error) {
	for notified := false; ; notified = true {
		cl, err := dial(ctx, endpoints, opts...)
		left := time.Until(until)
		if !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrWrongAddress) || left <= 0 {
			return cl, err
		}
		if !notified {
			go a.warnf("no leader yet, retrying for up to %v: %s", left.Round(100*time.Millisecond), oneLine(err)) // stderr may block
		}
	}
}

// clientLocker implements locker with the real client.
type clientLocker struct {
	*client.Client
	app *app
}

// openClient opens a client that warns when renewals fail. The loss of a lock is reported by the code
// that terminates the command.
func (a *app) openClient(ctx context.Context, endpoints []string, until time.Time) (locker, error) {
	warn := func(l *client.Lock, format string, args ...any) {
		a.warnf("%s: %s", l.Key(), fmt.Sprintf(format, args...))
	}
	quiet := client.WithLogger(nil) // the supervisor reports an unreadable kernel clock itself
	cl, err := a.dialUntil(ctx, endpoints, until, quiet, client.WithHooks(client.Hooks{
		Jeopardy: func(l *client.Lock, why error) {
			warn(l, "lease renewal failed, retrying for up to %v: %s", time.Until(l.Expires()).Round(100*time.Millisecond), oneLine(why))
		},
		Safe: func(l *client.Lock) { warn(l, "lease renewal recovered") },
	}))
	if err != nil {
		return nil, err
	}
	return clientLocker{cl, a}, nil
}

func (l clientLocker) Acquire(ctx context.Context, key string, wait, lease time.Duration) (heldLock, error) {
	until := time.Now().Add(wait)
	if err := l.app.refuseNested(ctx, l.Client, key); err != nil {
		return nil, err
	}
	lock, err := l.Client.Acquire(ctx, key, client.WithWait(max(time.Until(until), 0)), client.WithLease(lease), client.WithRetry())
	if err != nil {
		return nil, err
	}
	return &clientLock{grant: lock}, nil
}

// grant is the part of client.Lock that a supervised command needs.
type grant interface {
	Token() uint64
	Owner() uint64
	Expires() time.Time
	Err() error
	Lost() <-chan struct{}
	Release(ctx context.Context) error
}

// clientLock adapts a client.Lock to heldLock. It is not safe for concurrent use.
type clientLock struct {
	grant
	end time.Time // lease deadline as of the last time the lock was held
}

// Remaining returns the time left on the lease. If the lock is lost early, it keeps counting down the
// old lease so that the command has that long to exit cleanly. A deadline in the past is always
// accepted, because Go's monotonic clock stops while the machine is suspended.
func (l *clientLock) Remaining() time.Duration {
	before := time.Now()
	if end := l.Expires(); l.end.IsZero() || end.Before(before) || l.Err() == nil {
		l.end = end
	}
	return time.Until(l.end)
}
