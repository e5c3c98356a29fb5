package client

// A program under "holdfast lock" cannot get the key that its wrapper holds. It would time out, take that for another
// machine's run, and do nothing. So its acquire is refused. This is the rule enclosing-lock in wire/PROTOCOL.md.

import (
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-lock/holdfast/wire"
)

// envEnclosing lists the grants of the enclosing "holdfast lock" processes.
const envEnclosing = "_HOLDFAST_LOCKS"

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

// detachedFrom reports whether this process is known not to descend from the given one, as happens to a background job
// when its parent exits. That cannot be known without Linux's /proc, or from another PID namespace.
func detachedFrom(process string) bool {
	ancestor, namespace, _ := strings.Cut(process, "@")
	own, err := os.Readlink("/proc/self/ns/pid")
	if err != nil || namespace != own {
		return false
	}

	for pid := strconv.Itoa(os.Getppid()); pid != ancestor; {
		if pid == "0" || pid == "1" {
			return true
		}
		status, _ := os.ReadFile("/proc/" + pid + "/status")
		_, field, _ := strings.Cut(string(status), "\nPPid:")
		if _, err := fmt.Sscan(field, &pid); err != nil {
			return false
		}
	}
	return false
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
