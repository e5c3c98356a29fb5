//go:build linux

package conformance

import (
	"slices"
	"strings"
	"testing"
)

// A fault is a switch in package faulty, the case that must catch it, and a part of that case's message.
type fault struct{ name, caughtBy, message string }

// faults lists first those that take longest to catch.
var faults = []fault{
	{"trust-long-wait", "long-wait:renewed-before-delivery", "before the grant was renewed"},
	{"give-up-release", "background-release:beyond-the-lease", "for a release"},
	{"give-up-the-success", "once-record:through-an-outage", "gave up its success"},
	{"ageless-success", "once-record:through-an-outage", "the success's age"},
	{"loss-ends-renewals", "renew-after-loss:until-the-function-ends", "for a keep"},
	{"unwatched-lock-expires", "renew-until-told:until-the-release", "for a keep"},
	{"any-check-tells", "renew-until-told:until-the-release", "for a keep"},
	{"check-tells-nothing", "renew-until-told:until-a-check", "was renewed"},
	{"hook-tells", "renew-until-told:despite-a-hook", "for a keep"},
	{"drop-late-keys", "several-keys:free-after-the-wait", "without sending an acquire"},
	{"refuse-passed-delay", "delayed-release:passed", "refused"},
	{"renew-after-refusal", "delayed-release:invalid", "still renewed"},
	{"renew-for-the-default", "own-lease:listed", "without a look"},
	{"trust-the-listing", "own-lease:not-listed", "not_held"},
	{"unwatched-lock-outlasts-close", "renew-until-told:until-the-close", "was renewed"},
	{"close-ends-renewals", "renew-after-close:until-the-function-ends", "for a keep"},
	{"no-warning", "warn-after-loss:until-the-function-ends", "for warning 1"},
	{"endless-warnings", "warn-after-loss:until-the-function-ends", "went on"},
	{"renew-lost-handles", "renew-until-told:not-with-a-signal", "was renewed"},
	{"no-cancel", "cancel:confirmed", "for a cancel"},
	{"forget-cancelled", "cancel:grant-after-the-result", "for a release"},
	{"drop-late-grant", "late-grant:delayed-in-flight", "for a release"},
	{"forget-earlier-attempts", "earlier-attempts:released", "for a query"},
	{"no-rollback", "several-keys:order-and-rollback", "for a release"},
	{"forget-addresses", "last-known-addresses:silent-server", "for an acquire"},
	{"forget-addresses", "last-known-addresses:server-failure", "for an acquire"},
	{"former-for-ever", "last-known-addresses:recovered-cluster", "for an acquire"},
	{"stay-at-former-address", "last-known-addresses:name-returns-at-another-cluster", "for an acquire"},
	{"spare-former-address", "last-known-addresses:former-address-is-a-balancer", "for an acquire"},
	{"forget-files", "last-valid-files:any-damage", "for an acquire"},
	{"accept-half-a-bundle", "last-valid-files:any-damage", "for an acquire"},
	{"all-files-or-none", "last-valid-files:new-key-pair-beside-a-broken-ca", "for an acquire"},
	{"no-health-check", "unresponsive:holder-moves-on", "a new leader was available"},
	{"ignore-members", "members:only-endpoint-dies", "for an acquire"},
	{"eager-members", "members:not-for-an-ordinary-leader-change", "dialed a member"},
	{"trust-members", "members:other-cluster", "went to another cluster"},
	{"no-refill", "refill:restarted-follower", "was not replaced"},
	{"impatient-renewal", "patient-renewal:waits-for-a-silent-leader", "caused a probe"},
	{"search-after-the-spread", "search:try-lock-after-a-reset", "for the try-lock"},
	{"backoff-grows-with-the-spread", "balancer:without-a-backend-in-a-fleet", "for four attempts"},
	{"ignore-announcements", "standby:silent-leader", "only after"},
	{"eager-refill", "refill:slower-in-a-fleet", "too soon"},
	{"never-quiet", "idle-waiter:quiet", "keeps pinging"},
	{"always-quiet", "idle-waiter:standby-session-lost", "for two pings"},
	{"no-listening", "listen:idle-waiter", "did not wait"},
	{"redial-standbys", "spare:missed-announcement", "was not used"},
	{"drop-standbys", "standby:silent-leader", "kept 0 sessions"},
	{"late-search", "unresponsive:looks-elsewhere-early", "began after"},
	{"impatient", "slow-leader:no-new-connections", "new connections"},
	{"plain-probe", "slow-leader:followers-are-told", "does not name"},
	{"ignore-evidence", "evidence:later-leader", "stayed with the old leader"},
	{"other-address-is-evidence", "evidence:same-node-at-two-addresses", "without evidence"},
	{"epoch-is-evidence", "evidence:same-node-elected-again", "without evidence"},
	{"node-is-evidence", "evidence:deposed-leader", "without evidence"},
	{"redirect-is-evidence", "evidence:stale-redirect", "without evidence"},
	{"one-second-handshake", "handshake-time:distant-node", "open failed"},
	{"fixed-handshake-time", "handshake-time:settable", "open failed"},
	{"ignore-wrapper", "enclosing-lock:refused", "without a look at the holders"},
	{"any-holder-is-the-wrapper", "enclosing-lock:room-or-another-holder", "without sending an acquire"},
	{"restart-deadline", "one-deadline:kept-across-redirects", "extended the deadline"},
	{"no-transport-time", "one-deadline:waits-for-the-reply", "before the total deadline"},
	{"newline-first", "framing:newlines-in-headers", "open failed"},
	{"whole-reads", "framing:one-byte-at-a-time", "want success"},
	{"float-token", "framing:keys-are-opaque", "the token is"},
	{"unchecked-text", "valid-text:rejected-before-sending", "invalid text was sent"},
	{"replies-in-order", "correlation:any-order", "the token is"},
	{"any-reply-grants", "invalid-reply:wrong-op", "acquire succeeded"},
	{"owners-from-one", "owners:unique", "used twice"},
	{"seeded-owners", "owners:after-a-restore", "grant of its clone"},
	{"clamp-lease", "arguments:on-the-wire", "differs from the call"},
	{"first-tls-host", "tls-host:redirect", "must be rejected"},
	{"wait-for-lookup", "last-known-addresses:silent-server", "for the lookup to fail"},
	{"wait-for-lookup", "last-known-addresses:recovered-during-a-silent-lookup", "for the lookup to fail"},
	{"ignore-slow-answer", "last-known-addresses:reused-during-a-slow-lookup", "went to another cluster"},
	{"trust-former-addresses", "last-known-addresses:former-address-is-reused", "went to another cluster"},
	{"failure-ends-distrust", "last-known-addresses:former-address-is-reused", "went to another cluster"},
	{"first-answer-stays", "last-known-addresses:fresh-answer-wins", "had replaced"},
	{"all-files-or-none", "last-valid-files:new-ca-beside-a-broken-key-pair", "still trusts"},
	{"warn-at-each-connection", "last-valid-files:one-warning-each-time", "times, want 1"},
	{"hide-unusable-file", "last-valid-files:kept-certificate-is-refused", "does not name"},
	{"start-without-files", "last-valid-files:never-valid", "never had valid files"},
	{"no-secret", "secret:on-every-session", "does not start with the hello and the secret"},
	{"eager-secret", "withhold-secret:redirect", "the secret went to another cluster"},
	{"secret-with-the-hello", "withhold-secret:without-tls", "in clear text"},
	{"quote-queries", "secret-in-endpoint:query", "the error has a secret"},
	{"first-refusal-is-final", "bad-secret:one-node", "open failed"},
	{"no-ping", "pong-first:no-pong", "must be rejected"},
	{"first-endpoint-only", "all-endpoints:paused-full-and-dead", "open failed"},
	{"new-owner-after-move", "redirect:same-owner", "the owner changed"},
	{"stay-after-move", "redirect:to-the-same-node", "had answered M"},
	{"close-after-move", "redirect:other-replies-are-read", "want success"},
	{"no-backoff", "backoff:without-a-leader", "does not pause"},
	{"fall-back", "old-node:only-version-1", "went to a node that is too old"},
	{"accept-pong", "old-node:pong-to-the-probe", "went to a node that is too old"},
	{"accept-revision-3", "old-node:revision-3", "went to a node that is too old"},
	{"old-is-unavailable", "old-node:only-version-1", "want refused"},
	{"hide-old-node", "old-node:behind-a-redirect", "does not name the cause"},
	{"first-refusal-is-final", "old-node:beside-a-current-one", "open failed"},
	{"remember-old-node", "old-node:upgraded-meanwhile", "for an acquire"},
	{"closed-is-old", "old-node:a-tunnel-without-a-far-end-is-none", "open failed"},
	{"closed-is-old", "old-node:a-full-node-is-none", "without sending"},
	{"weaken-request", "unsupported:refused-by-the-leader", "sent again"},
	{"trust-redirect", "redirect-identity:other-id", "must be rejected"},
	{"ignore-name", "cluster-name:other", "must be rejected"},
	{"ignore-mixed-ids", "mixed-endpoints:two-clusters", "one of two clusters"},
	{"locks-survive-new-id", "new-cluster:locks-are-lost", "counts as held"},
	{"tokens-to-new-id", "new-cluster:release-in-flight", "a token went to another cluster"},
	{"accept-zero-id", "zero-id:connects-again", "without knowing"},
	{"full-wait", "wire-wait:late-connection", "at most"},
	{"round-down", "wire-wait:rounded-up", "at least"},
	{"zero-becomes-one", "wait-zero:finds-a-connection", "a wait of 0 was changed"},
	{"retry-wait-zero", "wait-zero:one-attempt", "sent again"},
	{"send-late", "no-late-send:leader-after-the-wait", "sent again"},
	{"resend", "no-resend:reset", "sent again"},
	{"graceful-close", "close-session:reset-at-the-deadline", "without a TCP reset"},
	{"close-current-session", "close-session:not-the-newer-one", "did not carry the acquire"},
	{"no-queued-ms", "keep-place:redirect", "queued_ms is 0s"},
	{"clock-before-replies", "paused-client:timeout-stays-definitive", "want timeout"},
	{"busy-is-timeout", "results:busy", "want busy"},
	{"ignore-total-deadline", "late-grant:after-the-total-deadline", "acquire succeeded"},
	{"deliver-expired", "late-grant:after-the-lease", "acquire succeeded"},
	{"release-any-holder", "orphans:only-its-own", "another holder's grant"},
	{"attempt-keeps-owner", "new-attempt:new-owner-same-deadline", "the owner of the first"},
	{"unconfirmed-timeout", "attempt-timeout:unconfirmed", "want indeterminate"},
	{"outage-is-timeout", "timeout-means-taken:outage-until-after-the-wait", "want unavailable"},
	{"no-renewal", "renew:beyond-the-lease", "not kept"},
	{"ends-when-collected", "renew:without-a-reference", "renewals stopped"},
	{"discard-late-reply", "overdue-renewal:late-kept", "did not extend"},
	{"discard-late-reply", "overdue-renewal:late-not-held", "outlived the N"},
	{"lease-from-keep-reply", "overdue-renewal:late-kept", "after its lease deadline"},
	{"lost-with-session", "keep-holding:without-a-leader", "given up"},
	{"lease-from-grant-reply", "lease-deadline:from-the-acquire", "after its lease deadline"},
	{"lease-from-keep-reply", "lease-deadline:from-the-keep", "after its lease deadline"},
	{"unbounded-waited-ms", "lease-deadline:excessive-waited-ms", "after its lease deadline"},
	{"late-signal", "loss-signal:before-the-lease-ends", "could have granted"},
	{"count-ticks", "check-clock:after-a-pause", "after a pause"},
	{"ignore-not-held", "not-held:ends-the-lock", "outlived the N"},
	{"held-until-released", "release:ends-the-lock-at-once", "release is unanswered"},
	{"release-once", "release:retried", "want success"},
	{"restart-delay", "delayed-release:remainder", "starts the delay again"},
	{"plain-release-instead", "delayed-release:refused", "release succeeded"},
	{"minimum-only-at-release", "minimum-hold:earlier-key-before-delivery", "before its lease covered"},
	{"short-first-lease", "minimum-hold:first-lease", "does not cover the minimum"},
	{"wait-outlasts-minimum", "minimum-wait:default", "want a wait of 10s"},
	{"ignore-refused-minimum", "minimum-hold:earlier-key-refused", "succeeded"},
	{"minimum-while-waiting", "minimum-hold:several-keys", "while the call waits"},
	{"first-keys-expire", "several-keys:renewal-off", "was not renewed"},
	{"deliver-lost-keys", "several-keys:lost-while-waiting", "acquire_all succeeded"},
	{"deposed-leader-ends", "campaign:unnoticed-loss", "the campaign has ended"},
	{"close-releases", "close:keeps-other-keys", "its work may be running"},
	{"only-successes-reported", "hooks:calls", "did not report"},
	{"release-hides-loss", "hooks:loss-found-at-the-release", "to report lost k"},
	{"blame-all-keys", "hooks:only-the-key-that-failed", "acquire free failed"},
	{"round-later-keys", "wire-wait:later-key", "was rounded up"},
	{"whole-second-waits", "wire-wait:milliseconds", "was rounded up"},
	{"no-maximum", "maximum-hold:ends-a-term", "no loss was signaled"},
	{"renew-beyond-maximum", "maximum-hold:after-a-close", "renewed beyond"},
	{"release-at-maximum", "maximum-hold:ends-a-term", "its work may be running"},
	{"usual-wait-for-once", "once-request:on-the-wire", "want a wait of 1h"},
	{"ageless-call", "once-request:age-of-the-call", "the call's age"},
	{"unknown-is-a-skip", "once-skip:unknown", "want unknown_run"},
	{"timeout-is-a-skip", "once-skip:timeout", "want timeout"},
	{"anything-is-a-success", "once-result:failed", "want failed"},
	{"stop-is-a-success", "once-result:stopped", "want cancelled"},
	{"overrun-is-a-success", "once-result:overran", "want not_held"},
	{"overrun-is-a-success", "once-result:lost", "want not_held"},
	{"no-results", "once-result:unused-grant", "want the result not-started"},
	{"hide-unrecorded", "once-record:too-late", "want not_recorded"},
	{"repeat-is-a-loss", "once-record:repeated", "want success"},
	{"silent-skip", "once-next-tick:warns", "the warning of a skipped tick"},
	{"always-advise-a-shorter-period", "once-next-tick:behind-a-long-run", "the warning lacks"},
	{"ignore-own-age", "once-next-tick:not-for-the-same-tick", "an ordinary skip"},
	{"warn-at-each-skip", "once-next-tick:once-a-minute", "within a minute"},
	{"no-results", "listed-job:results", "want the result succeeded"},
	{"list-every-job", "listed-job:off-by-default", "without the option"},
	{"mix-pages", "watch:pages", "inconsistent list"},
	{"unsorted-keys", "several-keys:order-and-rollback", "key 1 is"},
}

func (f fault) testCase(t *testing.T) testCase {
	cases := allCases()
	i := slices.IndexFunc(cases, func(tc testCase) bool { return tc.name == f.caughtBy })
	if i < 0 {
		t.Fatalf("fault %s names no case", f.name)
	}
	return cases[i]
}

// TestFaultsAreCaught runs each fault against the case that must catch it.
func TestFaultsAreCaught(t *testing.T) {
	ownTest(t)
	t.Parallel()
	var names []string
	for _, f := range faults {
		names = append(names, f.name)
	}
	concurrently(t, caseSlots(), names, func(t *testing.T, i int) {
		f := faults[i]
		got := try(t, self(t, "faulty")+" "+f.name, f.testCase(t))
		if got == nil {
			t.Fatalf("the client passes %s", f.caughtBy)
		}
		if !strings.Contains(got.message, f.message) {
			t.Fatalf("%s fails with %q, want %q\n%s", f.caughtBy, got.message, f.message, got.transcript)
		}
	})
}

// TestWithoutFaults is the control: with no fault switched on, the same client passes the same cases.
func TestWithoutFaults(t *testing.T) {
	ownTest(t)
	t.Parallel()
	runCases(t, self(t, "faulty")+" none", slices.DeleteFunc(allCases(), func(tc testCase) bool {
		return !slices.ContainsFunc(faults, func(f fault) bool { return f.caughtBy == tc.name })
	}))
}
