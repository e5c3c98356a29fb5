// Package mutants breaks the code on purpose and demands that a test notices.
package mutants

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// mutant is one mistake that somebody could make, and the test that must fail with it.
type mutant struct {
	name     string
	file     string // from the module's root
	old, new string // old occurs exactly once in the file
	pkg      string
	test     string
}

// The comments say what a user would suffer.
var mutants = []mutant{
	// A grant that was long on its way is entered although the key may be another's.
	{"lease not rechecked after the wait", "client/ticket.go",
		"case now >= k.deliverBy():", "case now >= k.deadline:",
		"./client", "TestGrantWithoutLeaseLeft"},
	// A leader that was replaced without knowing it ends leases by its own clock.
	{"stale leader expires", "fsm/table.go",
		"if !takeover && (e.Epoch != t.state.epoch || e.Epoch == 0) {", "if !takeover && e.Ops[0].Kind != KindExpire && (e.Epoch != t.state.epoch || e.Epoch == 0) {",
		"./fsm", "TestEntryOfAnOldEpochIsNotExecuted"},
	// A renewal that was committed just before the expiry does not count.
	{"keep races expiry", "fsm/table.go",
		"if !at.taken() || active || old.token != op.Token {", "if !at.taken() || old.token != op.Token {",
		"./fsm", "TestThreeWaysToTheSameState"},
	// A crash takes back what was confirmed.
	{"reply before commit", "cluster/frontend/requests.go",
		"q.aim(key, r.token, record{sess: s, owner: r.owner, token: r.token}))\n\tcase", "q.aim(key, r.token, record{}))\n\t\tq.reply(s, &wire.Reply{Op: wire.OpKept, Owner: r.owner}, grantRef{})\n\tcase",
		"./cluster/frontend", "TestSimulation"},
	// One call of the client takes the lock twice.
	{"retry after possible send", "client/session.go",
		"case k.op == wire.OpAcquire:\n\t\t\tk.scope", "case k.op == wire.OpAcquire && k.left != nil:\n\t\t\tk.scope",
		"./client", "TestPossiblySentIsNeverSentAgain"},
	// Entries stamped by the clock of an earlier term take leases back early.
	{"epoch check removed", "fsm/table.go",
		"(e.Epoch != t.state.epoch || e.Epoch == 0)", "e.Epoch == 0",
		"./fsm", "TestEntryOfAnOldEpochIsNotExecuted"},
	// Leases end at once when a node takes over that has run for longer than the others.
	{"clock base from the wrong place", "cluster/frontend/lead.go",
		"q.clock.start(base, q.moment)", "q.clock.start(q.mono, q.moment)",
		"./cluster/frontend", "TestSimulation"},
	// Leases end early while a time service makes up for an offset.
	{"the leader's clock can be sped up", "cluster/frontend/clock.go",
		"c.cluster += step - late", "c.cluster += step",
		"./cluster/frontend", "TestSimulation"},
	// Then, too, who has waited believes in its lock for longer than it has it.
	{"a wait is measured by one clock", "cluster/frontend/moment.go",
		"min(m.mono-earlier.mono, m.steady-earlier.steady)", "m.mono-earlier.mono",
		"./cluster/frontend", "TestSimulation"},
	// Who comes last is served first.
	{"barging", "cluster/frontend/requests.go",
		"q.enqueue(q.newWaiter(s, r, k), false)", "q.enqueue(q.newWaiter(s, r, k), true)",
		"./cluster/frontend", "TestSimulation"},
	// A resource lets a holder of long ago write.
	{"token reused after restore", "fsm/snapshot.go",
		"t.state, t.heap, t.known = next.state, next.heap, next.known", "t.state, t.heap, t.known = next.state, next.heap, next.known\n\tt.state.lastToken = next.state.leader.TokenFloor",
		"./cluster/frontend", "TestSimulation"},
	// A client that is told "not executed" asks again, and waits for its own grant.
	{"moved for a proposed request", "cluster/frontend/outcomes.go",
		"q.unknown(f.entry)", "q.notExecuted(f.entry, false)",
		"./cluster/frontend", "TestSimulation"},
	// A holder renews for a shorter time, hears nothing, and works on when the key is another's.
	{"a keep takes time away", "cluster/frontend/keep.go",
		"max(op.Lease, (rest", "max(op.Lease, 0*(rest",
		"./cluster/frontend", "TestSimulation"},
	// The same, after the log has turned a release away.
	{"a keep's length rests on a prediction", "cluster/frontend/sequencer.go",
		"q.sealKeep(op)", "if !q.recs[i].stray {\n q.sealKeep(op) }",
		"./cluster/frontend", "TestSimulation"},
	// A late release ends the lock of the next holder.
	{"release by key only", "fsm/table.go",
		"case KindRelease:\n\t\tif !active || old.token != op.Token {", "case KindRelease:\n\t\tif !active {",
		"./cluster/frontend", "TestSimulation"},
	// A holder believes in its lock for longer than it has it.
	{"client counts from the reply", "client/ticket.go",
		"return k.sentAt + time.Duration(k.reply.WaitedMS)*time.Millisecond + seconds(k.lease)", "return k.grantedAt + seconds(k.lease)",
		"./client", "TestNeverBelievesTooLong"},
	// Who reads a token in a log can release somebody else's lock.
	{"the token alone is authority", "fsm/table.go",
		"identity == \"\" || g.Identity == identity", "identity != g.Key",
		"./cluster/frontend", "TestGrantBelongsToItsIdentity"},
	// A client gets a lock after its right to it was taken away.
	{"rules are not looked at after the commit", "cluster/frontend/outcomes.go",
		"if !q.may(w.sess, r.key.key) {", "if w.sess == nil {",
		"./cluster/frontend", "TestSimulation"},
	// With the power lost on two nodes, a lock that was acknowledged is gone.
	{"committed before the leader's disk has it", "cluster/pace.go",
		"err = t.stored(args.Entries[sent-1].Index, t.done)", "_ = t.stored",
		"./cluster", "TestNothingIsCommittedBeforeTheLeadersDiskHasIt"},
	{"the log is written and not synced", "cluster/segment.go",
		"return sync(f.File)", "return nil",
		"./cluster", "TestEveryAppendFlushesTheDisk"},
	// A deposed leader keeps its lease.
	{"a heartbeat of any term is acknowledged", "cluster/incoming.go",
		"!ok || req.Term != t.term()", "!ok || req == nil",
		"./cluster", "TestOnlyHeartbeatsOfTheCurrentTermBypassTheMainLoop"},
	// A delayed AppendEntries brings back an old configuration, and two partitions grant the same key.
	{"entries below the snapshot are stored", "cluster/replaced.go",
		"logs[0].Index <= snapshot {", "logs[0].Index <= snapshot && snapshot == 0 {",
		"./cluster", "TestLogAfterInstallSnapshot"},
	// A node goes on with other voters than its peers.
	{"a diverged configuration is not noticed", "cluster/probe.go",
		"n.comparePeerConfiguration(p.ans)", "_ = p.ans",
		"./cluster", "TestDivergedSnapshotStopsTheNode"},
	// One corrupt snapshot costs the node its data directory.
	{"compaction passes the previous snapshot", "cluster/compaction.go",
		"min(keep, previous, ", "min(keep, max(previous, newest), ",
		"./cluster", "TestLogReachesThePreviousSnapshot"},
	// A node comes back with an entry that a new leader had replaced.
	{"a stale copy replaces the bbolt file", "cluster/boltshrink.go",
		"b.deletions != deletions", "b.deletions < deletions",
		"./cluster", "TestShrinkLosesNothing"},
	// Any client with a certificate can append to the log.
	{"any certificate of the CA is a node's", "cluster/vouch.go",
		"append(hosts, heard...)); err != nil", "append(hosts, heard...)); err != nil && !secure.IsNode(cert)",
		"./cluster", "TestOnlyNodesReachRaft"},
	// A client whose CA was replaced goes on with its old session.
	{"sessions are resumed", "cluster/secure/port.go",
		"SessionTicketsDisabled: true,", "SessionTicketsDisabled: false,",
		"./cluster/secure", "TestChangedCAEndsOldClients"},
	// A request without an identity passes for one that needs none.
	{"nobody is somebody", "cluster/frontend/session.go",
		"s.srv.cfg.Access != nil && !s.may(&req)", "s.srv.cfg.Access != nil && s.who != \"\" && !s.may(&req)",
		"./cluster/frontend", "TestAccessMatrix"},
}

// TestMutants compiles each mutant over the sources, which stay as they are, and
// runs the named test.
func TestMutants(t *testing.T) {
	if testing.Short() {
		t.Skip("it compiles the packages a dozen times")
	}
	for _, m := range mutants {
		t.Run(m.name, m.noticed)
	}
}

// noticed demands that the named test fails, and by its own judgement: a mutant that
// does not compile proves nothing.
func (m mutant) noticed(t *testing.T) {
	cmd := exec.Command("go", "test", "-tags", "hashicorpmetrics", "-count=1", "-vet=off", "-timeout", "2m",
		"-overlay", m.overlay(t), "-run", "^"+m.test+"$", m.pkg)
	cmd.Dir = root
	out, err := cmd.CombinedOutput()
	if err == nil {
		t.Fatalf("%s does not notice", m.test)
	}
	if !strings.Contains(string(out), "--- FAIL: "+m.test) {
		t.Fatalf("%s did not get to judge: %v\n%s", m.test, err, out)
	}
	t.Logf("%s: %s", m.test, firstComplaint(string(out)))
}

const root = "../../.."

// changed is the file with the mistake in it.
func (m mutant) changed(t *testing.T) string {
	t.Helper()
	src, err := os.ReadFile(filepath.Join(root, m.file))
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(src), m.old); n != 1 {
		t.Fatalf("%s: %s has %q %d times, not once: fit the mutant to the code", m.name, m.file, m.old, n)
	}
	return strings.Replace(string(src), m.old, m.new, 1)
}

// overlay writes the changed file and the list that tells the go command to take it.
func (m mutant) overlay(t *testing.T) string {
	t.Helper()
	path, err := filepath.Abs(filepath.Join(root, m.file))
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	changed, list := filepath.Join(dir, "mutant.go"), filepath.Join(dir, "overlay.json")
	replace, err := json.Marshal(map[string]map[string]string{"Replace": {path: changed}})
	if err != nil {
		t.Fatal(err)
	}
	for file, content := range map[string]string{changed: m.changed(t), list: string(replace)} {
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return list
}

// firstComplaint is the line that says what the test found.
func firstComplaint(out string) string {
	for line := range strings.Lines(out) {
		if _, found, ok := strings.Cut(line, "_test.go:"); ok {
			return strings.TrimSpace(found)
		}
	}
	return ""
}
