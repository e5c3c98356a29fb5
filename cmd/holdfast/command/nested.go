package command

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/supervise"
)

// envEnclosing lists the grants of the enclosing "holdfast lock" processes, separated by spaces. It does
// not start with settings.Prefix, because older versions reject unknown variables that do.
const envEnclosing = "_HOLDFAST_LOCKS"

// enclosingGrant is an entry of envEnclosing.
type enclosingGrant struct {
	key          string
	token, owner uint64 // tokens repeat across clusters; the random owner does not
	process      string // supervise.ProcessID of the holder
}

func (g enclosingGrant) String() string {
	return url.Values{
		"key": {g.key}, "token": {fmt.Sprint(g.token)}, "owner": {fmt.Sprint(g.owner)}, "process": {g.process},
	}.Encode()
}

// parseEnclosing parses the value of envEnclosing. It skips malformed entries.
func parseEnclosing(text string) (grants []enclosingGrant) {
	for entry := range strings.FieldsSeq(text) {
		v, _ := url.ParseQuery(entry)
		g := enclosingGrant{key: v.Get("key"), process: v.Get("process")}
		if _, err := fmt.Sscan(v.Get("token")+" "+v.Get("owner"), &g.token, &g.owner); err == nil {
			grants = append(grants, g)
		}
	}
	return grants
}

// enclosingWith returns the value of envEnclosing for a command that runs under lock.
func (a *app) enclosingWith(key string, lock heldLock) string {
	own := enclosingGrant{key, lock.Token(), lock.Owner(), supervise.ProcessID()}
	return strings.TrimSpace(a.getenv(envEnclosing) + " " + own.String())
}

// refuseNested returns an error if an enclosing "holdfast lock" holds key, because it will not release the
// key before this process exits. The environment alone does not prove that: the grant may have ended or
// belong to another cluster, and this process may have been detached. If the query fails, the acquire
// goes ahead and reports its own outcome.
func (a *app) refuseNested(ctx context.Context, cl *client.Client, key string) error {
	for _, g := range parseEnclosing(a.getenv(envEnclosing)) {
		if g.key != key {
			continue
		}
		state, err := cl.Query(ctx, key)
		if err != nil {
			break
		}
		if state.Token == g.token && state.Owner == g.owner && !supervise.DetachedFrom(g.process) {
			return failf(ExitTimeout, `acquire %q: a parent "holdfast lock" holds this key (token %d) until its command exits, `+
				"and locks are not reentrant; remove the inner lock or use another key", key, g.token)
		}
	}
	return nil
}
