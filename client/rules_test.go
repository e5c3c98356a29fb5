package client

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// protocolRules lists every rule of the protocol about an acquire, with the tests that fail when it is broken.
// Package internal/tests/mutants breaks the client's guarantees one by one and checks that a test fails.
var protocolRules = []struct{ rule, tests string }{
	{"An acquire requests the lock on one key",
		"TestAcquireAndRelease"},
	{"A grant lasts for its lease; the cluster frees the key if the lease expires without a release",
		"TestExpiry TestClientSoak"},
	{"The wait is bounded and counted in seconds",
		"TestNoLeader TestBlackHoles"},
	{"A wait of 0 is one immediate attempt that does not queue",
		"TestImmediateAttempt TestMatrix"},
	{"No wait is unbounded",
		"TestBadArgumentsNeverReachTheServer TestBlackHoles"},
	{"The replies are acquired, timeout and busy",
		"TestRepliesInAnyOrder"},
	{"The owner matches a reply to its attempt, even if replies are reordered",
		"TestRepliesInAnyOrder"},
	{"Each call generates a new owner",
		"TestOwnersAreUnique TestOwnerIsDrawnAtTheFirstWrite TestOneKeyTwiceThroughOneClient"},
	{"The owner is neither authority nor a fencing token; only the token releases or renews a grant",
		"TestReleaseOfAnotherToken TestOrphanIsReleased"},
	{"Repeating a key and owner neither returns the token nor renews the lease",
		"TestMatrix"},
	{"An unanswered acquire is not resent once a byte of it may have been sent",
		"TestPossiblySentIsNeverSentAgain TestCutAtEveryByte TestCutInsideAWrite"},
	{"The result of such an acquire is indeterminate",
		"TestCutAtEveryByte TestProtocolViolations"},
	{"The caller does not enter the critical section after an indeterminate result",
		"TestCutAtEveryByte TestCancelRacesGrant"},
	{"A grant that the client never received ends with its lease at the latest",
		"TestPossiblySentIsNeverSentAgain TestClientSoak"},
	{"One monotonic deadline covers the whole operation",
		"TestRedirectKeepsOwnerAndDeadline TestDeadlineClosesExactlyThatSession"},
	{"Deadline and owner are unchanged when a definitely unsent request is retried",
		"TestRedirectKeepsOwnerAndDeadline TestImmediateAttempt"},
	{"The wait on the wire is the remaining wait just before sending, rounded up",
		"TestWaitIsRecomputedAtTheLastMoment"},
	{"A connection that is established late does not restart the wait",
		"TestWaitIsRecomputedAtTheLastMoment"},
	{"A request still queued in the client at its send deadline is not sent",
		"TestNothingIsSentAfterSendDeadline TestSuspensionBeforeTimersFire"},
	{"If an acquire may have been sent by its deadline, exactly its session is closed and the result is indeterminate",
		"TestDeadlineClosesExactlyThatSession"},
	{"A grant that arrives in time but is collected too late is released by its token and is indeterminate; the session may stay open",
		"TestGrantCollectedAfterDeadline"},
	{"A timeout or busy reply stays definite, however late it is collected",
		"TestDefiniteRepliesCollectedLate"},
	{"A wait of 0 stays 0 on the wire",
		"TestImmediateAttempt"},
	{"An immediate attempt has 5 s for the transport, during which it may change connections with the same owner",
		"TestImmediateAttempt TestNoLeader"},
	{"It changes connections only while definitely unsent, so the cluster sees one attempt",
		"TestImmediateAttemptWithoutAnswer TestCutAtEveryByte"},
	{"Nothing is resent after a possible send",
		"TestPossiblySentIsNeverSentAgain"},
	{"A new attempt after an indeterminate one has a new owner and the original deadline; a wait of 0 gets none",
		"TestRetryUsesNewOwnerAndRestOfWait TestRetryBacksOffAndKeepsDeadline TestSingleAttempt"},
	{"A grant to an earlier attempt is released for as long as the call waits",
		"TestRetryReleasesGrantToEarlierAttempt TestWaiterQueuedBehindItsOwnGrant"},
	{"After an indeterminate attempt, the only definite failure is a timeout that a query has confirmed",
		"TestRetryConfirmsTimeout TestRetryFailureStaysIndeterminate"},
	{"The version 1 frame is sent whenever it can express the request",
		"TestChoiceOfFrame"},
	{"No request is sent to a node that is too old, and a closed connection is not taken for one",
		"TestNodesThatAreTooOld TestOldNodeBesideACurrentOne TestFullServerIsNotTakenForAnOldOne"},
	{"Nothing is sent to a node of another cluster than the one that redirected, or than the one named",
		"TestRedirectTargetIdentity TestRedirectOnSessionChecksIdentity TestClusterName TestRedirectToAnotherCluster"},
	{"Endpoints of different clusters are an error; a new cluster at all of them is accepted, but gets no old token",
		"TestEndpointsOfTwoClusters TestReplacedCluster TestRecoveredClusterKeepsLocks"},
	{"An acquire that returns to a new leader says how long it has already waited",
		"TestAlreadyWaited TestWaitersKeepTheirOrder"},
	{"A minimum hold is covered by the lease before the caller gets the lock",
		"TestFirstLeaseCoversTheMinimum TestMinimumOfSeveralKeys"},
	{"The compensating release is never delayed",
		"TestUnusedGrantIsReleasedAtOnce"},
	{"Op, wait, lease, owner and key have fixed offsets and sizes; integers are big-endian",
		"TestGoldenRequests TestDocumentLayouts"},
	{"The frame ends with 0A",
		"TestGoldenRequests TestTruncatedEverywhere"},
	{"The header may contain 0A, so it is read by length before scanning for the newline",
		"TestAnyReads TestSplitEverywhere"},
	{"The outcome of an acquire depends on the state of the key",
		"TestMatrix"},
}

// Every test named in protocolRules exists.
func TestEveryRuleHasItsTests(t *testing.T) {
	var code strings.Builder
	for _, dir := range []string{".", "../wire", "../internal/tests/clustertest", "../internal/tests/systemtest"} {
		files, err := filepath.Glob(dir + "/*_test.go")
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range files {
			src, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			code.Write(src)
		}
	}
	for _, r := range protocolRules {
		tests := strings.Fields(r.tests)
		if len(tests) == 0 {
			t.Errorf("no test for rule %q", r.rule)
		}
		for _, test := range tests {
			if !strings.Contains(code.String(), "\nfunc "+test+"(t *testing.T) {") {
				t.Errorf("%s, listed for rule %q, does not exist", test, r.rule)
			}
		}
	}
}
