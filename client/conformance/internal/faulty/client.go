// Package faulty is a minimal client with switchable faults, which shows that the conformance suite
// fails a client that breaks a rule. Each call of Client.has marks one fault. Do not use it as a model:
// it is slow, and correct only as far as the cases that catch its faults go.
package faulty

import (
	"context"
	crand "crypto/rand"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/client/conformance/internal/adapter"
	"github.com/holdfast-lock/holdfast/wire"
)

const transport = 5 * time.Second

// A Client is its own adapter.
type Client struct {
	Fault string // the one fault that is switched on

	config   adapter.Command
	files    *tlsFiles // nil without TLS
	resolver resolver
	dialing  sync.Mutex
	current  atomic.Pointer[session]
	oldNodes sync.Map // the addresses at which a node was too old
	closed   atomic.Bool
	leading  atomic.Pointer[lock] // of the latest term of a campaign
	owners   atomic.Uint64
	locks    sync.Map // command ID to []*lock, or to the channel that ends a function
	events   adapter.Events

	warnedOfTick atomic.Bool

	standbys  sync.Map // address to *session
	refilling sync.Once
	spreadMS  atomic.Uint32
	members   atomic.Pointer[memberList]
	lostAt    atomic.Pointer[time.Time] // when the first search without a result began
}

func (c *Client) has(fault string) bool { return c.Fault == fault }

func (c *Client) newOwner() uint64 {
	if c.has("owners-from-one") {
		return c.owners.Add(1)
	}
	var b [8]byte
	_, _ = crand.Read(b[:])
	return binary.BigEndian.Uint64(b[:]) | 1
}

// newAcquireOwner has the seeded sequence to itself. Pings depend on timing, so they would shift it in only one of two
// copies of a process, and hide the fault.
func (c *Client) newAcquireOwner() uint64 {
	if c.has("seeded-owners") {
		return ownerSeed + c.owners.Add(1)
	}
	return c.newOwner()
}

var ownerSeed = rand.Uint64()

// Handle is an [adapter.Handler].
func (c *Client) Handle(ctx context.Context, cmd adapter.Command, emit func(adapter.Reply)) adapter.Reply {
	stored, _ := c.locks.Load(cmd.Target)
	target, _ := stored.([]*lock)
	switch cmd.Op {
	case "open":
		if address, _, hasQuery := strings.Cut(cmd.Endpoints[0], "?"); hasQuery && c.has("quote-queries") {
			return adapter.Reply{Error: adapter.Refused, Message: cmd.Endpoints[0]}
		} else if hasQuery {
			return adapter.Reply{Error: adapter.Refused, Message: address + "?..."}
		}
		kind := c.open(cmd)
		return adapter.Reply{Error: kind, Message: c.oldNodeProblem()}
	case "acquire":
		if c.enclosed(cmd) {
			return adapter.Reply{Error: adapter.Refused, Message: "a parent holdfast lock holds this key"}
		}
		l, kind := c.acquire(ctx, cmd, time.Now())
		if l != nil || !c.has("only-successes-reported") {
			c.events.Done("acquire", cmd.Key, l != nil)
		}
		if l == nil {
			return adapter.Reply{Error: kind, Message: c.files.problem()}
		}
		if kind := c.extendToMinimum(cmd, l); kind != "" {
			return adapter.Reply{Error: kind}
		}
		if cmd.Forget && c.has("ends-when-collected") {
			l.end()
		}
		toldByHook := c.config.Hooks && c.has("hook-tells")
		l.unaware.Store(cmd.Unwatched && !toldByHook && !c.has("unwatched-lock-expires"))
		c.locks.Store(cmd.ID, []*lock{l})
		go l.monitor(func() {
			emit(adapter.Reply{Lost: cmd.ID})
			if l.unaware.Load() {
				l.warnWhileRenewed()
			}
		})
		if c.has("float-token") {
			return adapter.Reply{Token: l.token &^ (1<<11 - 1)}
		}
		return adapter.Reply{Token: l.token, Slot: l.slot}
	case "acquire_all":
		return adapter.Reply{Error: c.acquireAll(ctx, cmd)}
	case "check":
		return adapter.Reply{Held: c.check(target)}
	case "release":
		if cmd.DelayMS > wire.MaxLeaseMS || (cmd.DelayMS < 0 && c.has("refuse-passed-delay")) {
			target[0].manual.Store(!c.has("renew-after-refusal"))
			return adapter.Reply{Error: adapter.Refused}
		}
		var kind string
		for _, l := range target {
			lostUnnoticed := l.unaware.Load() && !l.held()
			kind = l.release(max(millis(cmd.DelayMS), time.Until(l.holdUntil)))
			if lostUnnoticed {
				kind = adapter.NotHeld
			}
			c.events.Done("release", l.key, kind == "")
			if kind == adapter.NotHeld && !c.has("release-hides-loss") {
				c.events.Add("lost " + l.key)
			}
		}
		return adapter.Reply{Error: kind}
	case "renew_token":
		return adapter.Reply{Error: c.renewToken(cmd)}
	case "campaign":
		return adapter.Reply{Error: c.campaign(ctx, cmd, emit)}
	case "once", "run":
		return c.runJob(ctx, cmd, emit)
	case "finish":
		stored.(chan bool) <- cmd.Fail
		return adapter.Reply{}
	case "close":
		c.close()
		return adapter.Reply{}
	case "events":
		return c.events.Reply()
	case "watch":
		return adapter.Reply{Error: c.watch(cmd, emit)}
	}
	return adapter.Reply{Error: adapter.Unimplemented}
}

func (c *Client) open(cmd adapter.Command) (kind string) {
	c.config = cmd
	c.resolver.has = c.has
	if cmd.CA != "" {
		c.files = &tlsFiles{has: c.has, ca: cmd.CA, cert: cmd.Cert, key: cmd.PrivateKey}
		c.files.load()
		if c.files.problem() != "" && !c.has("start-without-files") {
			return adapter.Refused
		}
	}
	_, kind = c.connect(time.Now().Add(transport))
	return kind
}

// request sends an idempotent request until it is answered. It also returns when the last attempt was sent.
func (c *Client) request(cluster string, until time.Time, build func() wire.Request) (_ wire.Reply, sent time.Time, kind string) {
	for {
		s, kind := c.connect(until)
		if s == nil {
			return wire.Reply{}, sent, kind
		}
		req := build()
		req.Owner, sent = c.newOwner(), time.Now()
		if s.name != cluster && !c.has("tokens-to-new-id") {
			return wire.Reply{}, sent, adapter.NotHeld
		}
		select {
		case rep, ok := <-s.ask(req):
			if ok && rep.Op != wire.OpMoved {
				return rep, sent, kindOf(rep)
			}
			if c.has("release-once") {
				return rep, sent, adapter.Indeterminate
			}
		case <-c.renewalOverdue(req):
			s.reset()
		case <-time.After(time.Until(until)):
			return wire.Reply{}, sent, adapter.Indeterminate
		}
	}
}

func kindOf(rep wire.Reply) string {
	return map[wire.Op]string{
		wire.OpTimeout: adapter.Timeout, wire.OpBusy: adapter.Busy, wire.OpRefused: adapter.Refused, wire.OpNotHeld: adapter.NotHeld,
	}[rep.Op]
}

func (c *Client) acquireAll(ctx context.Context, cmd adapter.Command) string {
	start, keys := time.Now(), cmd.Keys
	if !c.has("unsorted-keys") {
		keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	}
	var locks []*lock
	for _, cmd.Key = range keys {
		if time.Since(start) >= millis(cmd.WaitMS) && !c.has("drop-late-keys") {
			cmd.WaitMS = 0
		}
		l, kind := c.acquire(ctx, cmd, start)
		if l == nil {
			c.events.Done("acquire", cmd.Key, false)
			for _, l := range locks {
				c.events.Done("acquire", l.key, !c.has("blame-all-keys"))
				if !c.has("no-rollback") {
					l.release(0)
				}
			}
			return kind
		}
		locks = append(locks, l)
		if c.has("minimum-while-waiting") {
			c.extendToMinimum(cmd, l)
		}
	}
	if !allHeld(locks) && !c.has("deliver-lost-keys") {
		return adapter.Indeterminate
	}
	for _, l := range locks {
		l.manual.Store(cmd.NoRenew)
	}
	c.locks.Store(cmd.ID, locks)
	return c.extendToMinimum(cmd, locks...)
}

func (c *Client) campaign(ctx context.Context, cmd adapter.Command, emit func(adapter.Reply)) string {
	finish := make(chan bool)
	c.locks.Store(cmd.ID, finish)
	for {
		l, kind := c.acquire(ctx, cmd, time.Now())
		if l == nil {
			return kind
		}
		l.scoped.Store(!c.has("loss-ends-renewals"))
		c.leading.Store(l)
		if cmd.AtMostMS > 0 && !c.has("no-maximum") {
			time.AfterFunc(millis(cmd.AtMostMS), l.reachMaximum)
		}
		emit(adapter.Reply{ID: cmd.ID, Token: l.token})
		go l.monitor(func() {
			emit(adapter.Reply{Lost: cmd.ID})
			l.warnWhileRenewed()
		})
		<-finish
		l.scoped.Store(false)
		heldThroughout := l.held()
		kind = l.release(0)
		if c.closed.Load() {
			return adapter.Closed
		}
		if (heldThroughout && kind != adapter.NotHeld) || c.has("deposed-leader-ends") {
			return kind
		}
	}
}

func (c *Client) close() {
	c.closed.Store(true)
	if l := c.leading.Load(); l != nil {
		l.end()
		l.manual.Store(c.has("close-ends-renewals"))
	}
	for _, stored := range c.locks.Range {
		locks, _ := stored.([]*lock)
		for _, l := range locks {
			l.end()
			if !c.has("unwatched-lock-outlasts-close") {
				l.unaware.Store(false)
			}
			if c.has("close-releases") {
				l.release(0)
			}
		}
	}
}

func (c *Client) hasLeader() bool {
	s, _ := c.connect(time.Now().Add(tick))
	return s != nil
}

// check answers the program, which thereby learns of a loss.
func (c *Client) check(locks []*lock) bool {
	held := allHeld(locks)
	tells := !held && !c.has("check-tells-nothing") || c.has("any-check-tells")
	if tells {
		for _, l := range locks {
			l.unaware.Store(false)
		}
	}
	return held
}

func allHeld(locks []*lock) bool {
	return !slices.ContainsFunc(locks, func(l *lock) bool { return !l.held() })
}

// extendToMinimum makes the minimum hold outlast this process, and returns the kind of error.
func (c *Client) extendToMinimum(cmd adapter.Command, locks ...*lock) string {
	for _, l := range locks {
		l.holdUntil = time.Now().Add(millis(cmd.AtLeastMS))
		coveredByFirstLease := len(cmd.Keys) == 0 || l.key == slices.Max(cmd.Keys)
		if cmd.AtLeastMS == 0 || coveredByFirstLease || c.has("minimum-only-at-release") {
			continue
		}
		if kind := l.keepFor(millis(cmd.AtLeastMS)); kind != "" && !c.has("ignore-refused-minimum") {
			for _, l := range locks {
				l.release(0)
			}
			return kind
		}
	}
	return ""
}

func (c *Client) watch(cmd adapter.Command, emit func(adapter.Reply)) string {
	var list []adapter.Holder
	for req := (wire.Request{Op: wire.OpHolders, Text: []byte(cmd.Key)}); ; {
		rep, _, kind := c.request(c.current.Load().name, time.Now().Add(time.Minute+transport), func() wire.Request { return req })
		if kind != "" {
			return kind
		}
		if req.Token == 0 {
			list = []adapter.Holder{}
		} else if rep.HoldersVersion != req.HoldersVersion && !c.has("mix-pages") {
			req.Token = 0
			continue
		}
		page, _ := wire.ParsePage(rep.Text)
		for _, h := range page {
			list = append(list, adapter.Holder{Token: h.Token, Value: h.Value})
		}
		req.HoldersVersion, req.Token, req.WaitMS = rep.HoldersVersion, rep.Token, 0
		if rep.Token == 0 {
			emit(adapter.Reply{ID: cmd.ID, Holders: list})
			req.WaitMS = 60_000
		}
	}
}

func millis(n int) time.Duration { return time.Duration(n) * time.Millisecond }

// ceil returns d in the given unit, rounded up.
func ceil(d, unit time.Duration) uint32 { return uint32((max(d, 0) + unit - 1) / unit) }
