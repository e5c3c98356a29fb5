// Package fsm is holdfast's replicated state machine: the lock table, the cluster clock and the
// token counter.
//
// This package is not designed for other programs: do not build on it (see docs/compatibility.md).
//
// The same entries in the same order produce the same [Table] on every node. The package uses no
// clock, randomness, I/O of its own or map iteration order, and tests check the source for that.
// Only [Adapter] depends on hashicorp/raft.
//
//	log entry -> Table.Apply -> Result (one Outcome per operation)
//	Table.Freeze -> Frozen.Persist -> snapshot -> Table.Restore
//
// # Why a lease cannot end early
//
// Nodes never compare their clocks. Leases are measured on the cluster clock, a duration that is
// part of the replicated state and that only log entries advance. A grant's deadline is the cluster
// clock at the grant plus the lease, and the grant cannot expire or be replaced until the clock
// reaches that deadline. It is therefore enough that the clock never runs faster than real time.
// Three rules ensure this:
//
//  1. A new leader first commits a [Takeover] entry, which does not advance the clock. The log index
//     of that entry is the leader's epoch, and the clock value at that entry is its base.
//  2. The leader puts its epoch and a stamp in every entry. The stamp is the base plus the time that
//     has elapsed on the leader's monotonic clock since it applied the Takeover. Package frontend
//     measures this so that it can fall short of real time but not exceed it. Applying the entry
//     sets clock = max(clock, stamp).
//  3. An entry from any other epoch is stale: it is not executed and does not advance the clock.
//
// Within an epoch, the clock follows a single machine. Between epochs it stops: the base was reached
// before the Takeover was applied, and the time without a leader is never counted. A failover can
// thus extend a lease but not shorten it.
//
// Raft terms do not make rule 3 redundant. A node can stamp an entry, lose leadership, regain it,
// and only then append the entry. That stamp was computed from the old base and could make the clock
// jump ahead of the new one.
//
// # Operations
//
// A grant is active while its deadline is after the clock. A renewal is called "keep" in the API.
//
//	operation      takes effect if                                 outcome otherwise
//	grant          the grant rule allows it                        Held, with the oldest holder's token
//	release, keep  an active, unreleased grant has this token,     NotHeld
//	               and Grant.BelongsTo accepts the identity        Forbidden
//	break          an active grant has this token                  NotHeld
//	expire         a grant has this token and is not active        NotExpired
//	tick           always; only advances the clock
//	pause          always; replaces the pause
//	stage          always; stages a grant from a backup
//	takeover       always; starts an epoch, and commits or discards the staged grants
//
// The grant rule ([Occupancy]): with the new grant, the key's holders must not outnumber the smallest limit
// among them. Limit 1 is a mutex or write lock, N a semaphore and [Unlimited] a read lock. The new holder
// gets the lowest free slot. An expired grant counts until it is removed, except that an exclusive one is
// replaced. An extended grant that directly follows a rejected grant for its key is rejected too, so that a
// leader can propose the head of a queue in one entry without risking its order.
//
// A release with a delay leaves the grant in its slot, marked as released, with the delay as its lease.
//
// # The pause
//
// The table holds one deadline on the cluster clock, before which a leader proposes no grant ([Table.PauseEnd]). Like
// a lease, a pause therefore cannot end early, unless a pause operation replaces it. The entry whose stamp reaches the
// deadline removes it. Package frontend enforces the pause: the table executes any grant.
//
// # Tokens
//
// One counter issues the tokens for all keys. Each grant increments it, and each Takeover raises it
// to a floor taken from the leader's wall clock (seconds since 2024, including the fraction, times
// 2^22). The counter never decreases, so tokens also increase across rebuilt clusters and restored
// backups. A floor above [MaxTokenFloor] can only come from a broken clock and is ignored, because
// tokens must remain exact as JSON numbers.
//
// No grant has token 0, so a release or renewal with that token has no effect. A leader uses it to void an
// operation that is already part of a batch.
//
// # Restoring a backup
//
// The leader stages the backup's grants over many entries and then commits them atomically with a
// Takeover that carries their count. Each gets a full lease, unless the key's current holders leave
// no room for it. The grants keep their tokens only if this cluster has never issued one
// ([Table.Unused]), since an old token could otherwise follow a newer one for the same key. Staged
// grants are in neither snapshots nor the hash, so no snapshot is taken while any are staged. The table
// does not recognize a grant that an earlier restore has renumbered, so the leader must not stage it
// again. After quorum loss, [Table.Refound] derives the initial state of a new cluster.
//
// # Invariants
//
//  1. A key's grants satisfy the grant rule and have distinct slots. New tokens strictly increase in log
//     order across all keys.
//  2. A grant ends only when it is released or broken, or when it is expired or replaced at a clock
//     value that has reached its deadline.
//  3. Replaying the log, restoring a snapshot and replaying the rest, and the reference model in the
//     tests all produce the same state.
//  4. A stale or undecodable entry changes neither the clock nor any grant. A stale entry advances
//     only the applied index. Before the first Takeover, every entry is stale.
//  5. The first cluster ID that is proposed is permanent.
//  6. All replicated state except staged grants is in the snapshot and in the hash.
//
// # Entry format
//
// In both formats, name:n is a field of n bytes, integers are big-endian, and a field without a size
// is a string prefixed with its length as a uvarint. Stamps, clocks and deadlines are in nanoseconds,
// lease:1 in seconds, and lease:4 and delay:4 in milliseconds. Tokens and owners are fixed-width because
// varints would not be shorter, and the epoch and stamp because they occur only once per entry.
//
//	entry      format:1 (=1) epoch:8 stamp:8 count:uvarint operation...
//	operation  kind:1, followed by
//
//	 1 takeover  nodeID clientAddr adminAddr tokenFloor:8 clusterID:16
//	 2 tick      nothing
//	 3 grant     key lease:1 owner:8 label addr
//	 4 release   key token:8
//	 5 keep      key lease:1 token:8
//	 6 expire    key token:8
//	 7, 8, 9     as 3, 4 and 5, then identity (not empty)
//	10 stage     key lease:1 token:8 owner:8 label addr identity
//	11           as 1, then staged:8 (not 0) unused:8
//	12 grant     key lease:4 owner:8 label addr identity value limit:4
//	13 keep      key lease:4 token:8 identity
//	14 release   key delay:4 token:8 identity
//	15 stage     as 12, then token:8 slot:2 released:1
//	16 break     key token:8
//	17 pause     delay:4 (its length; 0 ends the pause)
//
// Kinds 12 to 16 are the extended operations. They are valid only for what the other kinds cannot express,
// so a cluster that uses no such feature keeps the earlier formats of its log and snapshots.
//
// An expiry whose key starts with a newline is an audit note about the operations after it ([BreakNote], [ResultNote]).
//
// A takeover is the only operation in its entry. An unknown format or kind stops the node
// (Result.Err), because skipping the entry would make this replica diverge.
//
// # Snapshot format
//
//	snapshot  "hfsnap\x00" version:1 length:2 header (length:2 grant)... 0:2 checksum:8
//	header    appliedIndex:8 epoch:8 clock:8 lastToken:8 clusterID:16 grantCount:8,
//	          then the fields of the latest takeover as in kind 1
//	grant     key token:8 owner:8 lease:1 deadline:8 label addr [identity]
//
// and in version 3
//
//	header    as above, then longestLease:4
//	grant     key token:8 owner:8 lease:4 deadline:8 label addr identity value limit:4 slot:2 released:1
//
// and in version 4, which is written only during a pause
//
//	header    pauseEnd:8 base:1 (a version from 1 to 3), then as in the base version
//	grant     as in the base version
//
// The checksum is the CRC-64 (ECMA) of all preceding bytes and is verified before the snapshot
// replaces the state. Even with a valid checksum, a snapshot is rejected if a token exceeds the
// counter, a deadline is inconsistent with its lease, or the holders of a key conflict.
//
// The base version is 3 once an extended operation has been executed. Until then it is 2 if any grant has an
// identity, and 1 otherwise.
//
// The golden files in testdata pin both formats. Neither decoder allocates more than a small multiple
// of its input, and both are fuzzed:
//
//	go test -tags hashicorpmetrics -run xxx -fuzz '^FuzzRestoreChecksummed$' \
//		-fuzztime 45000x -fuzzminimizetime 1x ./fsm
//
// Give -fuzztime a count: with a duration, Go may fail with "context deadline exceeded" and save
// no input (golang/go#75804). Without -fuzzminimizetime, a worker can spend its whole run minimizing
// one input.
//
// # Memory layout
//
// The table has 16,384 shards. Each stores its grants in columns (key hashes, 32-byte rows, leases, pointers
// to interned holders, key bytes), so a grant takes 48 bytes plus its key and is not a separate object
// for the garbage collector. Package seeded keeps clients from choosing keys that collide. A 4-ary
// heap orders the shards by earliest deadline, so finding the next expiry takes constant time.
//
// A grant is stored under its key and slot, so the holders of a key are spread over the shards like any
// other grants. A key with several holders also has an index of them (group), which is not replicated.
// [Table.Bytes] counts all of this, and [Table.Usage] counts it by identity.
//
// Shards are copy-on-write. [Table.Freeze] copies only the list of shards, so its cost does not depend
// on the number of grants, and the copying is spread over the writes that follow. Key bytes are
// append-only and are not copied. "go test -bench Million ./fsm" measures all of this.
//
// Apply decodes an entry before it takes the table's lock, and takes the lock once per entry. To
// reduce garbage, decoded strings alias the entry and the operation slice is reused. Only data that
// enters the table is copied, so an operation allocates only when its shard grows, shrinks or is
// shared with a view.
package fsm
