package lockcmd

import (
	"errors"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/holdfast-lock/holdfast/client"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/internal/duration"
	"github.com/holdfast-lock/holdfast/internal/plural"
	"github.com/holdfast-lock/holdfast/wire"
)

// lockRequest is what lock and acquire ask for. Its settings are flags only, so that no inherited variable
// can turn an exclusive lock into a semaphore.
type lockRequest struct {
	keys         []string // in command-line order, possibly with duplicates
	wait, lease  time.Duration
	limit        int
	shared       bool
	value, label string
	conflictCode int // the exit code if another client holds the key

	cmd *cobra.Command
}

// requestFlags adds the flags that lock and acquire have in common. lease is the default, or 0 for none, and
// leaseUsage says what the lease means.
func requestFlags(env *cli.Env, cmd *cobra.Command, lease time.Duration, leaseUsage string) *lockRequest {
	r := &lockRequest{wait: client.DefaultWait, lease: lease, limit: 1, conflictCode: exit.Timeout, cmd: cmd}

	flags := env.Flags(cmd)
	flags.Duration(&r.wait, "wait", "Maximum time to wait for the lock, up to 24h; 0s tries once")
	flags.WholeSeconds(&r.lease, "lease", leaseUsage+"; 1s to 24h, rounded up to whole seconds")
	flags.Int(&r.limit, "limit", "Use the key as a semaphore with at most this many holders, 1 to 65535")
	flags.Bool(&r.shared, "shared", "Take a read lock, which --shared callers hold together, up to the nodes' --max-holders-per-key")
	flags.String(&r.value, "value", "text", "Publish this text with the lock for query and watch, such as an address; at most 1024 bytes")
	flags.String(&r.label, "label", "text", "Name of this holder as others see it, at most 255 bytes; the default is HOST/holdfast/PID")
	flags.Int(&r.conflictCode, conflictFlagName, "Exit with this code, 0 to 255, and print nothing if another client still holds the key after --wait")
	rows := flags.Rows()
	rows[len(rows)-1].Short = "E" // for --conflict-exit-code
	return r
}

// check validates the flags.
func (r *lockRequest) check() error {
	switch {
	case r.shared && r.given("limit"):
		return exit.Usagef("--shared and --limit cannot be combined: --shared sets no limit of its own; remove one of them")
	case r.limit < 1 || r.limit > wire.MaxLimit:
		return exit.Usagef("--limit %d: use 1 to %d, or --shared for a read lock", r.limit, wire.MaxLimit)
	case r.conflictCode > 255:
		return exit.Usagef("--%s %d: use 0 to 255", conflictFlagName, r.conflictCode)
	}
	return errors.Join(
		checkDuration("wait", r.wait, 0, client.MaxExtendedWait), checkLease(r.lease),
		checkText("value", r.value, wire.MaxValueLen), checkText("label", r.label, wire.MaxLabelLen),
	)
}

// given reports whether the flag is on the command line.
func (r *lockRequest) given(flag string) bool { return r.cmd.Flags().Changed(flag) }

// usesSlots reports whether the caller asked for a kind of lock that can have several holders.
func (r *lockRequest) usesSlots() bool { return r.shared || r.given("limit") }

// labelOptions returns the client's options for --label.
func (r *lockRequest) labelOptions() []client.Option {
	if !r.given("label") {
		return nil
	}
	return []client.Option{client.WithLabel(r.label)}
}

// acquireOptions returns the options for a wait that ends at until.
func (r *lockRequest) acquireOptions(until time.Time) []client.AcquireOption {
	kind := client.WithLimit(r.limit)
	if r.shared {
		kind = client.WithShared()
	}
	return []client.AcquireOption{
		client.WithWait(max(time.Until(until), 0)), client.WithLease(r.lease), client.WithRetry(), kind,
		client.WithValue(r.value),
	}
}

func checkLease(lease time.Duration) error {
	return checkDuration("lease", lease, client.MinLease, client.MaxExtendedLease)
}

// checkDelay checks a flag that delays a release.
func checkDelay(flag string, delay time.Duration) error {
	return checkDuration(flag, delay, 0, client.MaxExtendedLease)
}

func checkDuration(flag string, d, lowest, highest time.Duration) error {
	if d < lowest || d > highest {
		format := duration.Format
		return exit.Usagef("--%s %s: use %s to %s", flag, format(d), format(lowest), format(highest))
	}
	return nil
}

// checkText rejects text that the protocol cannot carry.
func checkText(flag, text string, maxLen int) error {
	switch {
	case len(text) > maxLen:
		return exit.Usagef("--%s has %d bytes: use at most %d", flag, len(text), maxLen)
	case strings.Contains(text, "\n"):
		return exit.Usagef("--%s contains a newline: use a single line", flag)
	case !utf8.ValidString(text):
		return exit.Usagef("--%s is not valid UTF-8: convert it, or encode binary data as base64", flag)
	}
	return nil
}

const conflictFlagName = "conflict-exit-code"

// quiet reports whether the user asked for no message about a held key.
func (r *lockRequest) quiet() bool { return r.given(conflictFlagName) }

// explainConflict rewrites err if it is the leader's answer that the key is held. Any other failure is never
// silenced. holders may return none.
func (r *lockRequest) explainConflict(err error, holders func(key string) holdersPage) error {
	var failed *client.Error
	isConflict := errors.As(err, &failed) && errors.Is(failed.Kind, client.ErrTimeout)
	if !isConflict {
		return err
	}
	if r.quiet() {
		return &exit.Error{Code: r.conflictCode}
	}

	held := "held by another client"
	if h := holders(failed.Key); len(h.List) > 0 {
		held = h.describe()
		if h.Waiters > 0 { // a queue keeps out even a request that fits beside the holders
			held += ", with " + plural.Count(h.Waiters, "waiter") + " in its queue"
		}
	}
	return exit.Errorf(exit.Timeout, "%v: the key is %s; raise --wait, or set --%s to exit quietly", failed, held, conflictFlagName)
}
