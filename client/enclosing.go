package client

// A program under "holdfast lock" cannot get the key that its wrapper holds. It would time out, take that for another
// machine's run, and do nothing. So its acquire is refused. This is the rule enclosing-lock in wire/PROTOCOL.md.

import (
	"bytes"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-lock/holdfast/wire"
)

// envEnclosing lists the grants of the enclosing "holdfast lock" processes.
const envEnclosing = "_HOLDFAST_LOCKS"

// watchdogName is the name of the process through which "holdfast lock" runs its job.
const watchdogName = "job-watchdog"

// The indexes of the fields that follow the name in /proc/PID/stat, and SIGHUP in its mask of ignored signals.
const (
	statParent  = 1
	statSession = 3
	statIgnored = 30
	hangupBit   = 1
)

// An enclosingGrant is an entry of envEnclosing.
type enclosingGrant struct {
	key          string
	token, owner uint64 // tokens repeat across clusters; the random owner does not
	process      string // the holder, as PID@NAMESPACE
}

// parseEnclosing parses the value of envEnclosing. It skips malformed entries.
func parseEnclosing(text string) (grants []enclosingGrant) {
	for entry := range strings.FieldsSeq(text) {
		fields, _ := url.ParseQuery(entry)
		token, tokenErr := strconv.ParseUint(fields.Get("token"), 10, 64)
		owner, ownerErr := strconv.ParseUint(fields.Get("owner"), 10, 64)
		if tokenErr == nil && ownerErr == nil && token > 0 {
			grants = append(grants, enclosingGrant{fields.Get("key"), token, owner, fields.Get("process")})
		}
	}
	return grants
}

// enclosingGrants returns the grants of key whose holders may be waiting for this process. It may read files, so the
// caller must not hold c.mu.
func (c *Client) enclosingGrants(key string) (grants []enclosingGrant) {
	for _, g := range c.enclosing {
		if g.key == key && !detachedFrom(g.process) {
			grants = append(grants, g)
		}
	}
	return grants
}

// detachedFrom reports whether the wrapper with the given PID@NAMESPACE is known not to wait for this process, because
// this process does not descend from it, or belongs to a daemon. That cannot be known without Linux's /proc, or from
// another PID namespace.
func detachedFrom(wrapperID string) bool {
	wrapperPID, namespace, _ := strings.Cut(wrapperID, "@")
	own, err := os.Readlink("/proc/self/ns/pid")
	if err != nil || namespace != own {
		return false
	}

	wrapper, _ := readProcess(wrapperPID)
	var child process
	for pid := strconv.Itoa(os.Getpid()); pid != wrapperPID; pid = child.parent {
		if pid == "0" || pid == "1" {
			return true
		}
		p, ok := readProcess(pid)
		if !ok {
			return false
		}

		// A daemon is an orphan, and therefore the child of a watchdog.
		adopted := p.name == watchdogName && child != process{}
		if adopted && (child.session != wrapper.session || (child.ignoresHangup && !wrapper.ignoresHangup)) {
			return true
		}
		child = p
	}
	return false
}

// A process is a part of /proc/PID/stat.
type process struct {
	name, parent, session string
	ignoresHangup         bool
}

func readProcess(pid string) (process, bool) {
	stat, _ := os.ReadFile("/proc/" + pid + "/stat")
	start := bytes.IndexByte(stat, '(')
	end := bytes.LastIndexByte(stat, ')')
	fields := strings.Fields(string(stat[end+1:]))
	if start < 0 || len(fields) <= statIgnored {
		return process{}, false
	}

	ignored, _ := strconv.ParseUint(fields[statIgnored], 10, 64)
	return process{string(stat[start+1 : end]), fields[statParent], fields[statSession], ignored&hangupBit != 0}, true
}

// submitUnlessEnclosed holds the acquire back until the leader has listed the key's holders. The environment alone
// proves nothing, because a grant may have ended or belong to another cluster. Requires c.mu.
func (k *acquisition) submitUnlessEnclosed(grants []enclosingGrant) {
	c := k.c
	c.register(&k.call)
	k.state = backingOff

	oldest := grants[0].token
	for _, g := range grants {
		oldest = min(oldest, g.token)
	}
	listing := &call{
		op: wire.OpHolders, key: k.key, selector: selector{after: oldest - 1},
		start: k.start, deadline: k.sendUntil(), attemptTimeout: maxAttemptTimeout,
	}

	k.onSettle = func(*call) {
		if listing.state != settled {
			c.dropCall(listing, ErrUnavailable)
		}
	}
	listing.onSettle = func(*call) {
		if k.state != backingOff { // the acquire has ended first
			return
		}

		holders, _ := wire.ParsePage(listing.reply.Text) // without a list, the acquire reports its own outcome
		if err := checkRoom(k.limit, grants, holders); err != nil {
			k.settleUnsent(ErrRefused, err)
			return
		}
		c.enqueue(&k.call)
		c.assignCalls(c.now())
	}
	c.submit(listing)
}

// checkRoom returns an error if the enclosing grants among holders alone leave no room for an acquire with this limit.
func checkRoom(limit uint32, grants []enclosingGrant, holders []wire.Holder) error {
	var parents uint32
	for _, h := range holders {
		encloses := slices.ContainsFunc(grants, func(g enclosingGrant) bool { return g.token == h.Token && g.owner == h.Owner })
		if encloses && !h.Released { // a delayed release ends without waiting for this process
			parents++
			limit = min(limit, h.Limit)
		}
	}

	if parents < limit {
		return nil
	}
	return errEnclosed
}
