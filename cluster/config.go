package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/holdfast-lock/holdfast/cluster/internal/membership"
	"github.com/holdfast-lock/holdfast/cluster/internal/peers"
	"github.com/holdfast-lock/holdfast/cluster/internal/serverid"
	"github.com/holdfast-lock/holdfast/cluster/internal/storage"
	"github.com/holdfast-lock/holdfast/cluster/secure"
	"github.com/holdfast-lock/holdfast/internal/history"
)

// Peer is one entry of the static peer list. Every node of a cluster is given the same list.
type Peer struct {
	ID   string // node id, unique in the list
	Addr string // host:port of its peer port; a name is resolved on each dial
}

// Config configures a Node. DefaultConfig sets every limit and timeout. The identity and address fields
// have no defaults.
type Config struct {
	NodeID      string // 1..64 of letters, digits, '-', '_', '.'
	DataDir     string // created if missing; used by this node only
	LogStore    string // for a new DataDir: LogStoreWAL or LogStoreBolt; an existing one keeps its store
	ClusterName string // same rule as NodeID; peers with another name are rejected
	Version     string // program version, reported to peers; may be empty

	PeerAddr            string // host:port to listen on for peers
	AdvertisePeerAddr   string // host:port peers dial; empty = this node's entry in Peers
	AdvertiseClientAddr string // logged by a leader for client redirects; may be empty
	AdvertiseAdminAddr  string // logged by a leader; may be empty
	AdvertiseHTTPAddr   string // of the HTTP API, sent to peers in probes; may be empty

	// PeerListener, if not nil, is used instead of listening on PeerAddr. The
	// node closes it.
	PeerListener net.Listener

	// PeerTLS, if not nil, secures inbound and outbound peer connections. It must require client
	// certificates, which authenticate the peers.
	PeerTLS *secure.Port

	Peers []Peer // 1..9 entries, this node among them

	// PeerNamespace keeps the node from peers that state another one, such as those of a copy of its cluster. It is
	// not stored. Empty = any peer; otherwise the same rule as NodeID.
	PeerNamespace string

	// Founders is the number of initial members: the first Founders entries of Peers bootstrap the
	// cluster; 0 = all. The other peers need not exist yet and are added when they start.
	Founders int

	// JoinOnly keeps the node from taking part in a bootstrap. With an empty DataDir it waits to join an existing cluster.
	JoinOnly bool
	// AwaitInit does the same, except while a call of Node.Init is open on this node or a peer.
	AwaitInit bool

	HeartbeatTimeout   time.Duration // time without leader contact before a follower campaigns; 20 ms..1 min
	ElectionTimeout    time.Duration // >= HeartbeatTimeout; 0 = the same
	LeaderLeaseTimeout time.Duration // a leader without a quorum for this long steps down; 0.5..1 HeartbeatTimeout; 0 = HeartbeatTimeout
	CommitTimeout      time.Duration // how often an idle leader sends its commit index; 1 ms..HeartbeatTimeout

	// LeaderHandover lets this node, as leader, transfer leadership to a follower that would commit several
	// times faster, and give it up if it commits nothing or its clients cannot reach it. A leader whose disk
	// hangs steps down in any case.
	LeaderHandover bool

	SnapshotInterval  time.Duration // how often to check whether a snapshot is due; >= 100 ms
	SnapshotThreshold uint64        // entries since the last snapshot that trigger the next; >= 1
	TrailingLogs      uint64        // entries kept behind a snapshot, for slow followers and the previous snapshot; >= 64
	MaxAppendEntries  int           // entries per AppendEntries RPC; 1..1024; with the default, a lagging follower gets more

	// SnapshotBytes bounds the log in bytes; 0 = in entries only, otherwise 64 KiB..1 TiB. A snapshot is
	// also due after this many bytes of log, or twice the size of the last snapshot if that is more.
	// Behind a snapshot the log keeps three times that amount, at most TrailingLogs entries, and always
	// reaches back to the previous snapshot.
	SnapshotBytes uint64
	// StrictSnapshotInterval checks SnapshotBytes only once per SnapshotInterval instead of as the log
	// grows. A SnapshotInterval other than the default implies it.
	StrictSnapshotInterval bool
	// StrictTrailingLogs keeps TrailingLogs entries whatever their size. A TrailingLogs other than the
	// default implies it.
	StrictTrailingLogs bool

	HistoryBytes uint64 // disk space for the lock history; 0 = none is kept, otherwise 1 MiB..16 GiB

	StoreTimeout   time.Duration // a storage call that takes longer fails the node; 100 ms..24 h
	ProposeTimeout time.Duration // after this, a proposal's outcome is reported as unknown; >= 100 ms
	PeerTimeout    time.Duration // I/O deadline of one peer RPC; >= ElectionTimeout; 0 = max(ElectionTimeout, 2 s)
	JoinTimeout    time.Duration // limit for one step of a membership change; >= 1 s

	MaxPeerConns int // connections on the peer port, both directions; 16..4096

	Logger *slog.Logger // nil = slog.Default()

	Machine Machine // zero outside tests
}

// maxPeers bounds the peer list.
const maxPeers = membership.MaxMembers

// DefaultConfig returns the recommended timeouts and limits. With them, failover after a leader is killed
// takes well under a second on a LAN.
func DefaultConfig() Config {
	return Config{
		LogStore:          LogStoreWAL,
		ClusterName:       "holdfast",
		HeartbeatTimeout:  250 * time.Millisecond,
		LeaderHandover:    true,
		CommitTimeout:     200 * time.Millisecond,
		SnapshotInterval:  10 * time.Second,
		SnapshotBytes:     24 << 20,
		SnapshotThreshold: 48 << 10,
		TrailingLogs:      80 << 10,
		HistoryBytes:      256 << 20,
		MaxAppendEntries:  64,
		StoreTimeout:      time.Minute,
		ProposeTimeout:    10 * time.Second,
		JoinTimeout:       10 * time.Second,
		MaxPeerConns:      128,
	}
}

// fillDerived sets the timeouts that default to another one. If they did not scale with HeartbeatTimeout,
// a leader could step down between two heartbeats.
func (c *Config) fillDerived() {
	c.ElectionTimeout = cmp.Or(c.ElectionTimeout, c.HeartbeatTimeout)
	c.LeaderLeaseTimeout = cmp.Or(c.LeaderLeaseTimeout, c.HeartbeatTimeout)
	c.PeerTimeout = cmp.Or(c.PeerTimeout, max(c.ElectionTimeout, 2*time.Second))

	// The byte limits refine the defaults. They never override a value that the caller chose.
	defaults := DefaultConfig()
	c.StrictSnapshotInterval = c.StrictSnapshotInterval || c.SnapshotInterval != defaults.SnapshotInterval
	c.StrictTrailingLogs = c.StrictTrailingLogs || c.TrailingLogs != defaults.TrailingLogs
}

// minTrailingLogs is the fewest entries that may stay behind a snapshot. With fewer than one
// AppendEntries RPC carries, a follower whose last response was lost is offered a snapshot older than
// its log, and raft then looks for the preceding entry in a log that no longer has it.
func (c *Config) minTrailingLogs() uint64 { return uint64(max(c.MaxAppendEntries, 64)) }

// trimsByBytes reports whether compaction may keep fewer than TrailingLogs entries.
func (c *Config) trimsByBytes() bool { return c.SnapshotBytes > 0 && !c.StrictTrailingLogs }

// retention returns the limits that the store enforces when raft compacts the log.
func (c *Config) retention() storage.Retention {
	return storage.Retention{
		SnapshotBytes: c.SnapshotBytes, TrimByBytes: c.trimsByBytes(),
		MinTrailingLogs: c.minTrailingLogs(), TrailingLogs: c.TrailingLogs,
	}
}

// raftTrailingLogs returns how many entries raft itself keeps when it compacts: the configured minimum, plus the
// entry before those, whose term an AppendEntries RPC must state. The store may keep more.
func (c *Config) raftTrailingLogs() uint64 {
	if c.trimsByBytes() {
		return c.minTrailingLogs() + 1
	}
	return c.TrailingLogs + 1
}

// compactionInterval returns the time between two checks of SnapshotBytes, or 0 if it is checked as the log grows.
func (c *Config) compactionInterval() time.Duration {
	if c.StrictSnapshotInterval {
		return c.SnapshotInterval
	}
	return 0
}

// maxBatchEntries is the most entries in one AppendEntries. By default the transport's limit in bytes comes first.
func (c *Config) maxBatchEntries() uint64 {
	if c.MaxAppendEntries != DefaultConfig().MaxAppendEntries {
		return uint64(c.MaxAppendEntries)
	}
	return min(c.TrailingLogs, 16<<10)
}

// Validate reports every invalid field, each with a remedy. It names a field by its flag of "holdfast serve".
func (c Config) Validate() error {
	c.fillDerived()
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }

	if !serverid.ValidName(c.NodeID) {
		bad("--node-id %q: use 1 to 64 letters, digits, '-', '_' or '.', starting and ending with a letter or digit", c.NodeID)
	}
	if !serverid.ValidName(c.ClusterName) {
		bad("--cluster-name %q: use 1 to 64 letters, digits, '-', '_' or '.', starting and ending with a letter or digit", c.ClusterName)
	}
	if c.PeerNamespace != "" && !serverid.ValidName(c.PeerNamespace) {
		bad("--peer-namespace %q: use 1 to 64 letters, digits, '-', '_' or '.', starting and ending with a letter or digit", c.PeerNamespace)
	}
	if c.DataDir == "" {
		bad("--data-dir is empty: name a directory that this node alone uses")
	}
	if c.LogStore != LogStoreBolt && c.LogStore != LogStoreWAL {
		bad("--log-store %q: use %s or %s", c.LogStore, LogStoreBolt, LogStoreWAL)
	}

	if c.PeerListener == nil {
		if err := peers.CheckAddr(c.PeerAddr, false); err != nil {
			bad("--peer-addr %q: %v", c.PeerAddr, err)
		}
	}
	for _, a := range []struct{ flag, addr string }{
		{"--advertise-peer-addr", c.AdvertisePeerAddr}, {"--advertise-client-addr", c.AdvertiseClientAddr},
		{"--advertise-admin-addr", c.AdvertiseAdminAddr}, {"--advertise-http-addr", c.AdvertiseHTTPAddr},
	} {
		if a.addr == "" {
			continue
		}
		if err := peers.CheckAddr(a.addr, true); err != nil {
			bad("%s %q: %v", a.flag, a.addr, err)
		}
	}
	if c.PeerTLS != nil && !c.PeerTLS.Asks() {
		bad("the peer port has a certificate and no CA: without one any client could impersonate a node")
	}

	errs = append(errs, c.validatePeers()...)
	errs = append(errs, c.validateTimings()...)
	return errors.Join(errs...)
}

func (c Config) validatePeers() (errs []error) {
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }

	if len(c.Peers) == 0 || len(c.Peers) > maxPeers {
		bad("--peers has %d entries: list every node of the cluster, this one too, 1 to %d as id=host:port", len(c.Peers), maxPeers)
	}
	if len(c.Peers) > maxPeers {
		return errs // each of thousands of entries could add its own errors
	}

	outOfRange := c.Founders < 0 || c.Founders > len(c.Peers)
	// If all initial members lose their disks, they bootstrap a new cluster. The remaining nodes must
	// not be a majority of the old one.
	noMajority := c.Founders > 0 && 2*c.Founders <= len(c.Peers)
	if outOfRange || noMajority {
		bad("--founders is %d with %d entries in --peers: use more than half of them, or 0 for all", c.Founders, len(c.Peers))
	}

	ids := map[string]bool{}
	addrs := map[string]string{}
	for _, p := range c.Peers {
		if !serverid.ValidName(p.ID) {
			bad("--peers: node id %q: use 1 to 64 letters, digits, '-', '_' or '.'", p.ID)
		}
		if ids[p.ID] {
			bad("--peers: node id %q is listed twice: give each node its own id", p.ID)
		}
		ids[p.ID] = true

		if err := peers.CheckAddr(p.Addr, true); err != nil {
			bad("--peers: address %q of %s: %v", p.Addr, p.ID, err)
		}
		if other, ok := addrs[p.Addr]; ok {
			bad("--peers: %s and %s have the same address %s: give each node its own", other, p.ID, p.Addr)
		}
		addrs[p.Addr] = p.ID
	}

	switch own, ok := c.peer(c.NodeID); {
	case !ok:
		bad("--peers does not contain this node (%s): add it, the list is the same on every node", c.NodeID)
	case c.AdvertisePeerAddr != "" && c.AdvertisePeerAddr != own.Addr:
		bad("--advertise-peer-addr %s differs from this node's address in --peers, %s: make them the same", c.AdvertisePeerAddr, own.Addr)
	}
	return errs
}

func (c Config) validateTimings() (errs []error) {
	within := func(flag string, v, lo, hi time.Duration) {
		if v < lo || v > hi {
			errs = append(errs, fmt.Errorf("%s is %v: use %v to %v", flag, v, lo, hi))
		}
	}
	within("--heartbeat-timeout", c.HeartbeatTimeout, 20*time.Millisecond, time.Minute)
	within("--election-timeout", c.ElectionTimeout, c.HeartbeatTimeout, 5*time.Minute)
	within("--leader-lease-timeout", c.LeaderLeaseTimeout, c.HeartbeatTimeout/2, c.HeartbeatTimeout)
	within("--commit-timeout", c.CommitTimeout, time.Millisecond, c.HeartbeatTimeout)
	within("--snapshot-interval", c.SnapshotInterval, 100*time.Millisecond, 24*time.Hour)
	within("--store-timeout", c.StoreTimeout, 100*time.Millisecond, 24*time.Hour)
	within("--propose-timeout", c.ProposeTimeout, 100*time.Millisecond, 10*time.Minute)
	within("--peer-timeout", c.PeerTimeout, c.ElectionTimeout, 5*time.Minute)
	within("--join-timeout", c.JoinTimeout, time.Second, 10*time.Minute)

	count := func(flag string, v, lo, hi uint64) {
		if v < lo || v > hi {
			errs = append(errs, fmt.Errorf("%s is %d: use %d to %d", flag, v, lo, hi))
		}
	}
	count("--snapshot-threshold", c.SnapshotThreshold, 1, 1<<32)
	count("--max-append-entries", uint64(max(c.MaxAppendEntries, 0)), 1, 1024)
	count("--trailing-logs", c.TrailingLogs, c.minTrailingLogs(), 1<<32)
	if b := c.SnapshotBytes; b != 0 && (b < 64<<10 || b > 1<<40) {
		errs = append(errs, fmt.Errorf("--snapshot-bytes is %d: use %d to %d, or 0 to bound the log in entries only", b, 64<<10, uint64(1<<40)))
	}
	if b := c.HistoryBytes; b != 0 && (b < history.MinBytes || b > history.MaxBytes) {
		errs = append(errs, fmt.Errorf("--history-bytes is %d: use %d to %d, or 0 to keep no history", b, history.MinBytes, uint64(history.MaxBytes)))
	}
	count("--max-peer-conns", uint64(max(c.MaxPeerConns, 0)), 16, 4096)
	return errs
}

func (c Config) peer(id string) (Peer, bool) {
	i := slices.IndexFunc(c.Peers, func(p Peer) bool { return p.ID == id })
	if i < 0 {
		return Peer{}, false
	}
	return c.Peers[i], true
}

// peerAddrs returns the peer list by node ID.
func (c Config) peerAddrs() map[string]string {
	addrs := make(map[string]string, len(c.Peers))
	for _, p := range c.Peers {
		addrs[p.ID] = p.Addr
	}
	return addrs
}

// initialMembers returns the sorted IDs of the nodes that form a new cluster. Only the first of them may
// bootstrap it.
func (c Config) initialMembers() []string {
	first := c.Peers
	if c.Founders > 0 {
		first = first[:c.Founders]
	}

	ids := make([]string, 0, len(first))
	for _, p := range first {
		ids = append(ids, p.ID)
	}
	slices.Sort(ids)
	return ids
}
