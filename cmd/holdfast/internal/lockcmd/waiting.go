package lockcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/connect"
	"github.com/holdfast-lock/holdfast/internal/clienthook"
	"github.com/holdfast-lock/holdfast/internal/escape"
	"github.com/holdfast-lock/holdfast/internal/plural"
)

const (
	// noticeDelay is how long a wait on a terminal or in CI stays silent.
	noticeDelay = time.Second
	// lookupTimeout bounds a query that only improves a message.
	lookupTimeout = 3 * time.Second
	// namedHolders is the number of holders that a message names.
	namedHolders = 3
)

// waiter acquires the keys of a request for lock or acquire, and explains what it is waiting for.
type waiter struct {
	env     *cli.Env
	request *lockRequest
	until   time.Time    // end of the wait
	granted atomic.Int64 // number of keys acquired so far
}

func newWaiter(env *cli.Env, r *lockRequest) *waiter {
	return &waiter{env: env, request: r, until: time.Now().Add(r.wait)}
}

// clientOptions returns the options for the client that is passed to acquire. hooks must not set Done.
func (w *waiter) clientOptions(hooks client.Hooks) []client.Option {
	hooks.Done = func(op, _ string, _ time.Duration, err error) {
		switch {
		case op == "acquire" && err == nil:
			w.granted.Add(1)
		case op == "release": // AcquireAll starts over
			w.granted.Store(0)
		}
	}

	return append(w.request.labelOptions(), client.WithHooks(hooks))
}

// acquire returns a lock on every key of the request.
func (w *waiter) acquire(ctx context.Context, cl *client.Client, opts ...client.AcquireOption) (*client.Locks, error) {
	r := w.request
	if err := refuseNested(ctx, w.env, cl, r); err != nil {
		return nil, err
	}

	announceCtx, stopAnnouncing := context.WithCancel(ctx)
	outputIsWatched := cli.IsTerminal(w.env.RawErr) || inCI(w.env)
	if outputIsWatched && !r.quiet() {
		go w.announce(announceCtx, cl)
	}
	locks, err := cl.AcquireAll(ctx, r.keys, append(r.acquireOptions(w.until), opts...)...)
	stopAnnouncing()

	return locks, r.explainConflict(err, func(key string) holdersPage { return lookUpHolders(ctx, cl, key, 0) })
}

// announce prints one line for each key that keeps the caller waiting, and one for each pause of grants, until ctx is
// done. It does not redraw, because the terminal may be shared with other jobs.
func (w *waiter) announce(ctx context.Context, cl *client.Client) {
	keys := slices.Compact(slices.Sorted(slices.Values(w.request.keys))) // the order of AcquireAll

	announced := -1 // index of the last key that was announced
	for {
		next := int(w.granted.Load()) // index of the key that AcquireAll is waiting for
		if !cli.Sleep(ctx, noticeDelay) {
			return
		}

		stillWaiting := next == int(w.granted.Load()) && next < len(keys)
		waitEndsSoon := time.Until(w.until) < noticeDelay/2
		if !stillWaiting || waitEndsSoon {
			continue
		}

		var reasons []string
		isNewKey := next > announced
		if isNewKey {
			announced = next
			if holders := lookUpHolders(ctx, cl, keys[next], 0); len(holders.List) > 0 {
				reasons = append(reasons, holders.describe()+describeAge(holders.List),
					plural.Count(holders.Waiters, "waiter"))
			}
		}
		if pause := clienthook.TakeWaitNotice(cl); pause != "" {
			reasons = append(reasons, escape.Text(pause))
		}

		switch cluster := connect.ClusterSuffix(cl.Cluster().Name); {
		case ctx.Err() != nil: // the wait ended during the lookup
		case len(reasons) > 0:
			w.env.Warnf("waiting for %q%s: %s", keys[next], cluster, strings.Join(reasons, "; "))
		case isNewKey:
			w.env.Warnf("waiting for %q%s", keys[next], cluster)
		}
	}
}

// inCI reports whether a CI system runs the command. Only the environment tells it from cron, which also has no
// terminal, but mails any output. Most systems set CI. The other variables are those of Azure Pipelines, TeamCity,
// CodeBuild and Jenkins.
func inCI(env *cli.Env) bool {
	for _, name := range []string{"CI", "TF_BUILD", "TEAMCITY_VERSION", "CODEBUILD_BUILD_ID", "JENKINS_SERVER_COOKIE"} {
		if value := env.Getenv(name); value != "" {
			return value != "0" && !strings.EqualFold(value, "false")
		}
	}
	return false
}

// describeAge continues describeHolders with the age of the oldest holder, if anything is known about it.
func describeAge(list []client.Holder) string {
	oldest := list[0]
	age := oldest.Age.Truncate(time.Second)
	subject := ""
	if len(list) > 1 {
		subject = ", the first"
	}

	switch {
	case oldest.AgeExact:
		return fmt.Sprintf("%s for %v, since %s", subject, age, time.Now().Add(-oldest.Age).UTC().Format(time.RFC3339))
	case age > 0:
		return fmt.Sprintf("%s for at least %v", subject, age)
	}
	return ""
}

// holdersPage has some of a key's holders, oldest first.
type holdersPage struct {
	client.Holders
	total int
}

// describe names the first holders, and counts the others.
func (p holdersPage) describe() string {
	return describeHolders(p.List[:min(len(p.List), namedHolders)], p.total)
}

// lookUpHolders returns the oldest holders whose tokens are above after. It returns none if it fails, for example
// because the caller lacks the query permission.
func lookUpHolders(ctx context.Context, cl *client.Client, key string, after uint64) holdersPage {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	holders, total, _ := clienthook.HoldersAfter(ctx, cl, key, after)
	return holdersPage{holders.(client.Holders), total}
}
