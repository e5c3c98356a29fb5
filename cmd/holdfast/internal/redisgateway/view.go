package redisgateway

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-lock/holdfast/internal/relay"
	"github.com/holdfast-lock/holdfast/wire"
)

const dbSuffix = "#redis-db" // a suffix, so that access rules for prefixes apply to every database

// clusterKey maps a Redis key to a holdfast key, one to one. Ordinary keys of database 0 map to themselves.
func clusterKey(db int, name string) string {
	if db == 0 && isOrdinaryKey(name) {
		return name
	}
	return escapeBinary(name) + dbSuffix + strconv.Itoa(db)
}

// isOrdinaryKey reports whether name needs no escaping, and cannot be mistaken for a key that clusterKey has mapped.
func isOrdinaryKey(name string) bool {
	return name != "" && utf8.ValidString(name) && !strings.Contains(name, "\n") && !strings.Contains(name, dbSuffix)
}

// escapeBinary percent-encodes what a key or value cannot contain. url.PathUnescape reverses it.
func escapeBinary(s string) string {
	if utf8.ValidString(s) && !strings.ContainsAny(s, "%\n") {
		return s
	}

	var b strings.Builder
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		invalid := r == utf8.RuneError && n == 1
		if r == '%' || r == '\n' || invalid {
			fmt.Fprintf(&b, "%%%02X", s[0])
		} else {
			b.WriteString(s[:n])
		}
		s = s[n:]
	}
	return b.String()
}

// lock is the state of a key as Redis clients see it. The zero value is a free key.
type lock struct {
	held         bool
	foreign      bool // not made by a gateway, so it cannot be changed
	value        string
	ttl          int64 // milliseconds; 0 if a command has left the key without one
	token        uint64
	leaseVersion uint64
	expires      time.Time // at the earliest
	owner        uint64
	neverRenewed bool         // see wire.Holder
	regrantable  bool         // see wire.Holder
	leader       relay.Leader // that reported it; zero for a guess
}

// guessed reports whether l comes from the gateway's memory instead of a read.
func (l lock) guessed() bool { return l.leader == relay.Leader{} }

// succeeds reports whether l is the lock earlier under a new token, after one or more regrants.
func (l lock) succeeds(earlier lock) bool {
	return l.token > earlier.token && l.owner == earlier.owner && l.value == earlier.value
}

// otherHolder is a lock whose value no caller knows.
var otherHolder = lock{held: true, value: "\x00holdfast\xffstranger\x00", ttl: wire.MaxLeaseMS + 1, token: 1}

// lockOf interprets the first page of a key's holders.
func lockOf(holders []wire.Holder) lock {
	if len(holders) == 0 {
		return lock{}
	}
	h := holders[0]
	if h.Limit == 1 && h.RemainingMS == 0 { // the expiry may not be applied yet
		return lock{}
	}

	l := lock{
		held: true, ttl: max(int64(h.RemainingMS), 1), token: h.Token, leaseVersion: h.LeaseVersion,
		owner: h.Owner, neverRenewed: h.NeverRenewed, regrantable: h.Regrantable,
	}

	escaped, marked := strings.CutPrefix(h.Value, relay.ValuePrefix)
	value, err := url.PathUnescape(escaped)
	madeByGateway := marked && err == nil && h.Limit == 1
	if madeByGateway && !h.Released {
		l.value = value
	} else {
		// Hide the value, so that no caller takes a native client's grant for its own, or one that was broken gracefully.
		l.foreign = true
		l.value = "holdfast:" + strconv.FormatUint(h.Token, 10)
	}
	return l
}

// A program is a command, script or transaction. It must depend on nothing but the view, because it may run
// repeatedly and concurrently.
type program func(*view) reply

// A scope is all that a program may depend on besides its key.
type scope struct {
	db         int
	arrived    time.Time
	defaultTTL int64 // milliseconds, for a lock without a TTL; 0 refuses such a lock
}

// try runs p on the key that load gives it.
func (s scope) try(p program, load func(key string) lock) *view {
	v := &view{scope: s, load: load}
	v.reply = p(v)
	if v.after.held && v.after.ttl == 0 {
		v.after.ttl = s.defaultTTL
	}

	v.op = v.change()
	if v.refused != "" { // even if a script has caught it
		v.reply = v.refused
	}
	return v
}

// tryOn runs p on a key with the state l.
func (s scope) tryOn(p program, l lock) *view {
	return s.try(p, func(string) lock { return l })
}

// A view is one run of a program, on a private copy of the first key that it names.
type view struct {
	scope
	atomic bool                  // inside a script or transaction, where only the final state counts
	load   func(key string) lock // called at most once

	key           string // in the cluster; empty until the program names one
	before, after lock
	sawValue      bool
	sawTTL        bool
	setTTL        bool
	refused       refusal
	reply         reply
	op            wire.Op // that commits the change; 0 if there is none
}

// refuse records the first refusal, and returns it.
func (v *view) refuse(r refusal) refusal {
	if v.refused == "" {
		v.refused = r
	}
	return v.refused
}

// open returns the copy of a key. It returns nil if the view has refused that.
func (v *view) open(key string) *lock {
	switch {
	case v.key != "" && key != v.key:
		v.refuse(unsupported("using several keys at once"))
	case len(key) > wire.MaxKeyLen:
		v.refuse(refusef("the key is too long: use at most %d bytes", wire.MaxKeyLen))
	case v.key == "":
		v.key = key
		v.before = v.load(key)
		v.after = v.before
	}

	if v.refused != "" {
		return nil
	}
	return &v.after
}

// get returns the key's value, or nil if it is free, and records that the run depends on it.
func (v *view) get() reply {
	v.sawValue = true
	if !v.after.held {
		return nil
	}
	return v.after.value
}

func (v *view) put(value string, ttl int64) {
	v.after = lock{held: true, value: value, ttl: ttl}
	v.setTTL = true
}

// inspected reports whether the run depends on more than whether the key is held.
func (v *view) inspected() bool { return v.sawValue || v.sawTTL }

// denies reports whether the run changes nothing, and has a reply with which commands and scripts deny a lock.
func (v *view) denies() bool {
	n, isInteger := v.reply.(int64)
	isNo := v.reply == nil || (isInteger && n <= 0)
	return v.op == 0 && isNo
}

// appliesTo reports whether the program would do the same on l. A view that has used a TTL never does.
func (v *view) appliesTo(l lock) bool {
	return !v.sawTTL && l.token == v.before.token && l.value == v.before.value && !l.foreign
}

// lease returns the lease for the TTL that the program has left.
func (v *view) lease() time.Duration {
	return time.Duration(max(v.after.ttl, wire.MinLeaseMS)) * time.Millisecond
}

// shortens reports whether the program has left less of a TTL than the lock had.
func (v *view) shortens() bool { return v.lease().Milliseconds() < v.before.ttl }

var (
	errNoTTL = refusef("a lock needs a TTL, so that a crashed holder cannot block it forever: " +
		"give the lock a timeout, SET it with PX or EX, or start the gateway with --default-ttl")
	errLongTTL = refusef("the TTL is over 24 hours, the longest lease: use a shorter one and extend it")
)

// change returns the operation that takes the key from before to after, or 0 if there is none or it is refused.
func (v *view) change() wire.Op {
	before := &v.before
	after := &v.after
	staysFree := !before.held && !after.held
	staysHeld := before.held && after.held && !v.setTTL && before.value == after.value

	switch {
	case v.refused != "", staysFree, staysHeld: // nothing to commit
	case before.foreign:
		v.refuse(refusef("the key is held by a native holdfast client or was broken gracefully, " +
			"so it cannot be changed through the gateway"))
	case !after.held:
		return wire.OpRelease
	case after.ttl == 0:
		v.refuse(errNoTTL)
	case after.ttl > wire.MaxLeaseMS:
		v.refuse(errLongTTL)
	case before.held && before.value != after.value:
		v.refuse(refusef("the value of a held lock cannot be changed: set the same value to extend it, or delete it first"))
	case before.held:
		return wire.OpKeep
	case len(relay.ValuePrefix)+len(escapeBinary(after.value)) > wire.MaxValueLen:
		v.refuse(refusef("the value is too long: use at most %d bytes; %s", wire.MaxValueLen-len(relay.ValuePrefix), purpose))
	default:
		return wire.OpAcquire
	}
	return 0
}
