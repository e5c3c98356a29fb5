package cluster

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/holdfast-lock/holdfast/fsm"
	"github.com/holdfast-lock/holdfast/fsm/seeded"
)

// raftChecker checks the safety properties of the Raft paper (figure 3) while the cluster runs.
// It rebuilds the committed log from the RPCs that leaders send, applies it to a reference table,
// and compares the nodes and the clients' results with both. Every committed entry is in some
// RPC, because the cluster always has more than one voter.
type raftChecker struct {
	violated func(format string, args ...any)
	covered  *faultCoverage

	mu        sync.Mutex
	facts     map[raftFact]witnessed
	entries   map[entryID]*sentEntry
	proposed  []indexedConf // every configuration entry, committed or not
	committed []indexedConf // by index
	applied   uint64        // the reference has the committed log up to here
	reference *fsm.Adapter
	snapshots map[raft.ServerID]uint64 // index of the newest snapshot that each server accepted
}

// raftFact is a question that must have the same answer on every node at all times.
type raftFact struct {
	property, about string
	n               uint64
}

type witnessed struct {
	value   any
	witness string
}

type entryID struct{ index, term uint64 }

type sentEntry struct {
	log      *raft.Log
	prevTerm uint64
}

type indexedConf struct {
	index   uint64
	servers []string
}

func newRaftChecker(violated func(string, ...any), covered *faultCoverage) *raftChecker {
	return &raftChecker{
		violated: violated, covered: covered,
		facts: map[raftFact]witnessed{}, entries: map[entryID]*sentEntry{}, snapshots: map[raft.ServerID]uint64{},
		reference: &fsm.Adapter{Table: seeded.NewTable(), Fatal: func(err error) { violated("the reference table failed: %v", err) }},
	}
}

func leaderFact(term uint64) raftFact { return raftFact{"election safety", "leader of term", term} }
func termFact(index uint64) raftFact {
	return raftFact{"leader completeness", "term of committed entry", index}
}
func tableFact(index uint64) raftFact {
	return raftFact{"state machine safety", "table hash at index", index}
}
func resultFact(index uint64) raftFact {
	return raftFact{"state machine safety", "proposal and result at index", index}
}
func commitFact(proposal uint64) raftFact {
	return raftFact{"definitive answer", "execution of proposal", proposal}
}

// agree records an answer or compares it with the first one, and reports whether it is the first.
// It requires c.mu.
func (c *raftChecker) agree(f raftFact, value any, witness string) bool {
	first, known := c.facts[f]
	if !known {
		c.facts[f] = witnessed{value, witness}
	} else if first.value != value {
		c.violated("%s: %s %d is %v according to %s, but %v according to %s", f.property, f.about, f.n, first.value, first.witness, value, witness)
	}
	return !known
}

func (c *raftChecker) witness(f raftFact, value any, witness string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.agree(f, value, witness)
}

func (c *raftChecker) voted(voter raft.ServerID, term uint64, candidate raft.ServerID) {
	c.witness(raftFact{"election safety", "vote of " + string(voter) + " in term", term}, candidate, "a response")
}

// led requires c.mu.
func (c *raftChecker) led(term uint64, leader raft.ServerID) {
	if c.agree(leaderFact(term), leader, string(leader)) {
		c.covered.add(coverTerms)
	}
}

// sameContent requires c.mu.
func (c *raftChecker) sameContent(l *raft.Log, witness string) {
	c.agree(raftFact{"log matching", fmt.Sprintf("type and checksum of term %d's entry", l.Term), l.Index}, [2]uint32{uint32(l.Type), crc32.ChecksumIEEE(l.Data)}, witness)
}

func serverList(conf raft.Configuration) (servers []string) {
	for _, s := range conf.Servers {
		servers = append(servers, fmt.Sprintf("%s(%v)", s.ID, s.Suffrage))
	}
	return servers
}

func (c *raftChecker) sentEntries(req *raft.AppendEntriesRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	leader := string(req.ID)
	c.led(req.Term, raft.ServerID(leader))
	prev := entryID{req.PrevLogEntry, req.PrevLogTerm}
	for _, l := range req.Entries {
		if l.Index != prev.index+1 {
			c.violated("log matching: %s sent entry %d after entry %d", leader, l.Index, prev.index)
		}
		c.record(l, prev.term, leader)
		prev = entryID{l.Index, l.Term}
	}
	// The request identifies the newest committed entry, or one before it, only if it reaches back that far.
	if req.LeaderCommitIndex >= req.PrevLogEntry {
		newest := entryID{req.PrevLogEntry, req.PrevLogTerm}
		if n := min(req.LeaderCommitIndex-req.PrevLogEntry, uint64(len(req.Entries))); n > 0 {
			newest = entryID{req.Entries[n-1].Index, req.Entries[n-1].Term}
		}
		c.commit(newest, leader)
	}
}

// record notes an entry of a leader's log. It requires c.mu.
func (c *raftChecker) record(l *raft.Log, prevTerm uint64, witness string) {
	c.sameContent(l, witness)
	if !c.agree(raftFact{"log matching", fmt.Sprintf("term before term %d's entry", l.Term), l.Index}, prevTerm, witness) {
		return
	}
	c.entries[entryID{l.Index, l.Term}] = &sentEntry{l, prevTerm}
	if l.Type == raft.LogConfiguration {
		c.proposed = append(c.proposed, indexedConf{l.Index, serverList(raft.DecodeConfiguration(l.Data))})
	}
}

// bootstrapped notes the first entry, which the initial members write without an RPC.
func (c *raftChecker) bootstrapped(first *raft.Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.record(first, 0, "the bootstrap")
}

// commit notes that an entry and all before it are committed, and applies them to the reference.
// It requires c.mu.
func (c *raftChecker) commit(id entryID, witness string) {
	for id.index > 0 && c.agree(termFact(id.index), id.term, witness) {
		e := c.entries[id]
		if e == nil {
			if id.index > 1 {
				c.violated("log matching: %s has committed entry %d of term %d, which no leader sent", witness, id.index, id.term)
			}
			break
		}
		id = entryID{id.index - 1, e.prevTerm}
	}
	for {
		term, _ := c.facts[termFact(c.applied+1)].value.(uint64)
		next := entryID{c.applied + 1, term}
		if c.entries[next] == nil {
			return
		}
		c.apply(c.entries[next].log)
		delete(c.entries, next)
		c.applied++
	}
}

// apply requires c.mu.
func (c *raftChecker) apply(l *raft.Log) {
	const witness = "the committed log"
	switch l.Type {
	case raft.LogConfiguration:
		conf := indexedConf{l.Index, serverList(raft.DecodeConfiguration(l.Data))}
		if before := c.confAt(l.Index); before.index > 0 {
			c.covered.add(coverConfigurations)
			if changedServers(before.servers, conf.servers) > 1 {
				c.violated("configuration: entry %d changes more than one server, from %v to %v", l.Index, before.servers, conf.servers)
			}
		}
		c.committed = append(c.committed, conf)
	case raft.LogCommand:
		res, _ := c.reference.Apply(l).(fsm.Result)
		c.summarize(c.reference.Table, witness)
		if e, err := fsm.DecodeEntry(l.Data); err == nil && e.Ops[0].Kind == fsm.KindGrant {
			c.agree(resultFact(l.Index), describeResult(e.Ops[0].Owner, res), witness)
			c.agree(commitFact(e.Ops[0].Owner), l.Index, witness)
		}
	}
}

// describeResult identifies a proposal, by the owner of the grant it begins with, and its result.
func describeResult(proposal uint64, res fsm.Result) string {
	return fmt.Sprintf("%d: %+v", proposal, res.Outcomes[:min(len(res.Outcomes), 2)])
}

func changedServers(a, b []string) int {
	changed := map[string]bool{}
	for _, s := range slices.Concat(a, b) {
		if !slices.Contains(a, s) || !slices.Contains(b, s) {
			id, _, _ := strings.Cut(s, "(")
			changed[id] = true
		}
	}
	return len(changed)
}

// confAt returns the newest configuration known to be committed at or before an index. It requires c.mu.
func (c *raftChecker) confAt(index uint64) indexedConf {
	for _, conf := range slices.Backward(c.committed) {
		if conf.index <= index {
			return conf
		}
	}
	return indexedConf{}
}

func (c *raftChecker) sentSnapshot(req *raft.InstallSnapshotRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.led(req.Term, raft.ServerID(req.ID))
	c.snapshot(string(req.ID), &raft.SnapshotMeta{
		Index: req.LastLogIndex, Term: req.LastLogTerm,
		Configuration: raft.DecodeConfiguration(req.Configuration), ConfigurationIndex: req.ConfigurationIndex,
	})
}

func (c *raftChecker) acceptedSnapshot(server raft.ServerID, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.snapshots[server] = max(c.snapshots[server], index)
}

// snapshot compares a snapshot's metadata with the committed log. It requires c.mu.
func (c *raftChecker) snapshot(owner string, meta *raft.SnapshotMeta) {
	c.commit(entryID{meta.Index, meta.Term}, "a snapshot of "+owner)
	want, got := c.confAt(meta.Index), serverList(meta.Configuration)
	if c.applied >= meta.Index && (want.index != meta.ConfigurationIndex || !slices.Equal(want.servers, got)) {
		c.violated("configuration: the snapshot of %s at index %d has %v of entry %d, but the committed log has %v of entry %d",
			owner, meta.Index, got, meta.ConfigurationIndex, want.servers, want.index)
	}
}

// summarize compares a table's counters, which is cheap enough to do at every index. It requires c.mu.
func (c *raftChecker) summarize(table *fsm.Table, witness string) {
	index := table.AppliedIndex()
	summary := [3]uint64{uint64(table.Len()), table.LastToken(), table.Epoch()}
	if index > 0 && table.AppliedIndex() == index {
		c.agree(raftFact{"state machine safety", "lock count, last token and epoch at index", index}, summary, witness)
	}
}

// inspectTable compares the hashes of a running node's table and the reference with all earlier
// ones at the same indexes.
func (c *raftChecker) inspectTable(n *Node) {
	for witness, table := range map[string]*fsm.Table{n.id.Self.String(): n.Table(), "the committed log": c.reference.Table} {
		frozen := table.Freeze()
		if frozen.Index() > 0 {
			c.witness(tableFact(frozen.Index()), frozen.Hash(), witness)
		}
		frozen.Release()
	}
}

func (c *raftChecker) inspectSnapshots(n *Node) {
	metas, err := n.store.Snapshots.List()
	if err != nil {
		c.violated("list the snapshots of %s: %v", n.cfg.NodeID, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, meta := range metas {
		c.snapshot(n.id.Self.String(), meta)
	}
}

func raftStat(stats map[string]string, name string) uint64 {
	n, _ := strconv.ParseUint(stats[name], 10, 64) // raft formats it
	return n
}

// inspect checks a running node's role, configuration and table. Raft keeps running meanwhile, so
// each check reads its values in an order in which a concurrent change cannot make it fail.
func (c *raftChecker) inspect(n *Node) {
	r, self := n.replica.Raft(), n.id.Self.ID()
	c.mu.Lock()
	reached := c.snapshots[self]
	c.mu.Unlock()
	term := r.CurrentTerm()
	before := r.Stats()
	conf := serverList(r.GetConfiguration().Configuration())
	after := r.Stats()
	sameTerm := r.CurrentTerm() == term

	c.mu.Lock()
	defer c.mu.Unlock()
	c.summarize(n.Table(), string(self))
	if sameTerm && before["state"] == raft.Leader.String() {
		c.led(term, self)
	}
	// A node whose log ends with its own entries may have a configuration that it has not sent yet.
	ownTail := func(stats map[string]string) bool {
		last := raftStat(stats, "last_log_term")
		leader, known := c.facts[leaderFact(last)]
		return last > 0 && (!known || leader.value == self)
	}
	if sameTerm && !ownTail(before) && !ownTail(after) {
		c.currentConf(self, conf, max(reached, raftStat(before, "commit_index")))
	}
}

// currentConf checks that a node that has reached an index uses the configuration that was
// committed there, or a later one. With an older one it counts quorums that need not overlap with
// those of its peers. It requires c.mu.
func (c *raftChecker) currentConf(server raft.ServerID, conf []string, reached uint64) {
	want := c.confAt(reached)
	if want.index == 0 {
		return
	}
	for _, p := range slices.Backward(c.proposed) {
		if p.index >= want.index && slices.Equal(p.servers, conf) {
			return
		}
	}
	c.violated("configuration: %s has reached index %d and uses %v, but entry %d committed %v", server, reached, conf, want.index, want.servers)
}

// inspectLog compares the newest entries in a running node's log store with the leaders' logs.
func (c *raftChecker) inspectLog(n *Node, entries uint64) {
	r, self := n.replica.Raft(), n.id.Self.String()
	commit, last := r.CommitIndex(), r.LastIndex()
	// What the store still has below the snapshot may be left from a log that the snapshot replaced.
	first := max(raftStat(r.Stats(), "last_snapshot_index"), last-min(last, entries)) + 1
	for index := first; index <= last; index++ {
		var l raft.Log
		if err := n.store.Log.GetLog(index, &l); err != nil || l.Term == 0 {
			continue // compacted or truncated meanwhile
		}
		c.mu.Lock()
		c.sameContent(&l, "the log of "+self)
		if index <= commit {
			c.commit(entryID{index, l.Term}, "the log of "+self)
		}
		c.mu.Unlock()
	}
}
