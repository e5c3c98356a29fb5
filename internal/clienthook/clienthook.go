// Package clienthook lets this module's tests, its commands and package holdfasttest reach what package client keeps
// unexported, so that they add nothing to its API. The init function of package client sets each variable. That package
// imports this one, so its types cannot be named here.
package clienthook

import (
	"context"
	"time"

	"github.com/holdfast-lock/holdfast/wire/tcp"
)

// WithClock returns a client.Option that replaces the clock of all leases and deadlines. The default clock
// reads the kernel's, which testing/synctest does not control.
var WithClock func(now func() time.Duration) any

// WithNetwork returns a client.Option with which the client resolves names and connects through dialer.
// client.WithDialer would leave the names to the dialer.
var WithNetwork func(dialer *tcp.Dialer) any

// HoldersAfter returns a client.Holders with one page of a key's holders, those with tokens above after, and the number
// of all. Unlike Client.Holders, its cost does not depend on that number.
var HoldersAfter func(ctx context.Context, client any, key string, after uint64) (holders any, total int, err error)

// HeldLock returns the *client.Lock that a *client.Client holds with a token. The pointer is nil if there is none.
var HeldLock func(client any, token uint64) any

// TakeWaitNotice returns what the leader has told a *client.Client since the last call about why its acquires wait, or "".
// The leader does so during a pause of grants.
var TakeWaitNotice func(client any) string
