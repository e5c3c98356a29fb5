package lockcmd

import (
	"context"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strings"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/supervise"
)

// envEnclosing has, separated by spaces, an entry for each grant of the enclosing "holdfast lock" processes, outermost
// first. After the grants of each process comes the HOLDFAST_LEASE that it has set, behind leasePrefix. The name does
// not start with settings.Prefix, because it is not a setting.
const envEnclosing = "_HOLDFAST_LOCKS"

const leasePrefix = "lease="

// enclosingGrant is an entry of envEnclosing.
type enclosingGrant struct {
	key          string
	token, owner uint64 // tokens repeat across clusters; the random owner does not
	process      string // supervise.ProcessID of the holder
	once         bool   // the holder runs under --once
}

func (g enclosingGrant) String() string {
	fields := url.Values{"key": {g.key}, "token": {fmt.Sprint(g.token)}, "owner": {fmt.Sprint(g.owner)}, "process": {g.process}}
	if g.once {
		fields.Set("once", "1")
	}
	return fields.Encode()
}

// parseEnclosing parses the value of envEnclosing. It skips the entries that are not grants.
func parseEnclosing(text string) (grants []enclosingGrant) {
	for entry := range strings.FieldsSeq(text) {
		v, _ := url.ParseQuery(entry)
		g := enclosingGrant{key: v.Get("key"), process: v.Get("process"), once: v.Has("once")}
		if _, err := fmt.Sscan(v.Get("token")+" "+v.Get("owner"), &g.token, &g.owner); err == nil {
			grants = append(grants, g)
		}
	}
	return grants
}

// enclosingWith returns the value of envEnclosing for a command that runs under grants, with lease in HOLDFAST_LEASE.
func enclosingWith(env *cli.Env, grants map[string]grantID, lease string, once bool) string {
	entries := strings.Fields(env.Getenv(envEnclosing))
	for _, key := range slices.Sorted(maps.Keys(grants)) {
		grant := enclosingGrant{
			key: key, token: grants[key].token, owner: grants[key].owner, process: supervise.ProcessID(), once: once,
		}
		entries = append(entries, grant.String())
	}
	return strings.Join(append(entries, leasePrefix+lease), " ")
}

// enclosingLease returns the HOLDFAST_LEASE that the innermost enclosing lock has set, or "" if it has recorded none.
func enclosingLease(env *cli.Env) string {
	entries := env.Getenv(envEnclosing)
	last := entries[strings.LastIndex(entries, " ")+1:]
	if lease, ok := strings.CutPrefix(last, leasePrefix); ok {
		return lease
	}
	return ""
}

// refuseNested returns an error if the enclosing "holdfast lock" processes alone leave no room for r on one
// of its keys, because they will not release it before this process exits. The environment does not prove
// that: a grant may have ended or belong to another cluster, and this process may have been detached. If
// the query fails, the acquire goes ahead and reports its own outcome.
func refuseNested(ctx context.Context, env *cli.Env, cl *client.Client, r *lockRequest) error {
	enclosing := make(map[string][]enclosingGrant)
	for _, g := range parseEnclosing(env.Getenv(envEnclosing)) {
		if slices.Contains(r.keys, g.key) && !supervise.DetachedFrom(g.process) {
			enclosing[g.key] = append(enclosing[g.key], g)
		}
	}

	for _, key := range slices.Sorted(maps.Keys(enclosing)) {
		holders, err := cl.Holders(ctx, key)
		if err != nil {
			continue
		}
		parents := slices.DeleteFunc(holders.List, func(h client.Holder) bool {
			isEnclosing := slices.ContainsFunc(enclosing[key], func(g enclosingGrant) bool {
				return g.token == h.Token && g.owner == h.Owner
			})
			return h.Released || !isEnclosing // a delayed release ends without waiting for this process
		})
		if err := checkRoom(key, r, parents); err != nil {
			return err
		}
	}
	return nil
}

// checkRoom applies the grant rule: with r, the number of holders must not exceed the smallest limit.
func checkRoom(key string, r *lockRequest, parents []client.Holder) error {
	limit := r.limit
	if r.shared {
		limit = math.MaxInt
	}
	for _, h := range parents {
		if !h.Shared {
			limit = min(limit, h.Limit)
		}
	}
	if len(parents) < limit {
		return nil
	}

	why := "locks are not reentrant"
	if limit > 1 {
		why = fmt.Sprintf("the parents alone fill its limit of %d", limit)
	}
	return exit.Errorf(exit.Timeout, `acquire %q: a parent "holdfast lock" holds this key (token %d) until its job has ended, `+
		"and %s; remove the inner lock or use another key", key, parents[0].Token, why)
}
