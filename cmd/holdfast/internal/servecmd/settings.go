package servecmd

import (
	"time"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/exit"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/logging"
	"github.com/holdfast-lock/holdfast/cmd/holdfast/internal/settings"
	"github.com/holdfast-lock/holdfast/internal/monitor/holds"
)

// serveConfig holds the settings of "holdfast serve".
type serveConfig struct {
	node     cluster.Config
	frontend frontend.Config
	security securityConfig

	table *settings.Table // records which settings were set explicitly

	file       string // path of the configuration file
	clientAddr string
	adminAddr  string
	httpAddr   string // empty = no HTTP API
	// adminChanges selects the hosts that may make changes through the admin API.
	adminChanges string
	peers        []string

	log   logging.Options
	grace time.Duration

	keepQuorum   bool
	readyDelay   time.Duration
	backupMaxAge time.Duration

	prefixEntries []string
	prefixes      []holds.Prefix // parsed from prefixEntries

	noGrantsUntil time.Time // obsolete; see rejectObsoletePause
}

// Values of --admin-changes.
const (
	changesLocal = "local"
	changesAny   = "any"
)

// serveSettings sets c to its defaults and declares the settings of "holdfast serve" on it.
func serveSettings(c *serveConfig) *settings.Table {
	c.node = cluster.DefaultConfig()
	c.frontend = frontend.DefaultConfig()
	// Listen on loopback unless configured otherwise.
	c.clientAddr = "127.0.0.1:7420"
	c.node.PeerAddr = "127.0.0.1:7421"
	c.adminAddr = "127.0.0.1:7422"
	c.adminChanges = changesLocal
	c.grace = 10 * time.Second

	t := settings.New()
	c.table = t
	nodeSettings(t, c)
	raftSettings(t, &c.node)
	limitSettings(t, c)
	securitySettings(t, c)
	t.Group("Process")
	c.log.Declare(t)
	t.Duration(&c.grace, "shutdown-grace", "Maximum time for a graceful shutdown on SIGINT or SIGTERM: transferring leadership, answering clients and closing files")
	t.Bool(&c.keepQuorum, "keep-quorum", "On SIGINT or SIGTERM, keep serving until the other voters are a quorum without this node, unless they are stopping too. A second signal ends the wait")
	t.Duration(&c.readyDelay, "ready-delay", "Time for which /readyz keeps failing on a follower after it has started and caught up. Where a restart changes the node's IP address, set it above the DNS cache time, so that a rolling restart waits until every host can reach the node. With thousands of TLS clients, set it to a minute, so that they can reconnect")
	t.Duration(&c.backupMaxAge, "backup-max-age", "Time without a backup after which the alert HoldfastBackupOverdue fires; 0s = no backups are expected")
	t.List(&c.prefixEntries, "metrics-prefixes", "prefixes", "Key prefixes whose holders, waiters and oldest grant "+
		"are exported as metrics, such as cron/=1h,deploy/. With a duration, a grant that is older fires the alert "+
		"HoldfastHeldTooLong")
	t.Group("Obsolete")
	t.Time(&c.noGrantsUntil, "no-grants-until", `Remove this setting, and use "holdfast pause". A past time has no effect, and a future time is refused`)
	return t
}

func nodeSettings(t *settings.Table, c *serveConfig) {
	t.Group("Essentials")
	t.String(&c.node.NodeID, "node-id", "name", "ID of this node, as listed in --peers; required")
	t.String(&c.node.DataDir, "data-dir", "dir", "Data directory, used by this node only; required")
	t.List(&c.peers, "peers", "id=host:port,...", "ID and peer address of every node, the same list on each node; one entry makes a single-node cluster; required")
	t.String(&c.clientAddr, "client-addr", "host:port", "Listen address for clients")
	t.String(&c.node.PeerAddr, "peer-addr", "host:port", "Listen address for the other nodes")
	t.String(&c.node.ClusterName, "cluster-name", "name", "Name of the cluster; peers with a different name are rejected")
	t.String(&c.file, "config", "file", "YAML configuration file; its keys are the flag names").NoFile = true

	t.Group("Storage, bootstrap and other addresses")
	t.Choice(&c.node.LogStore, "log-store", "Log store for a new --data-dir: wal (segment files, one fsync per write) or bolt (one file for all state, two fsyncs per write). An existing directory keeps its store; convert it with \"holdfast migrate-log\"", cluster.LogStoreWAL, cluster.LogStoreBolt)
	t.Uint64(&c.node.HistoryBytes, "history-bytes", "Disk space in --data-dir for the lock history that \"holdfast history\" shows, at least 1MiB; 0 = record none")
	t.Int(&c.node.Founders, "founders", "Number of initial members: the first N of --peers bootstrap the cluster. The rest are added when they start, and may be listed in advance. Must be more than half of the list; 0 = all")
	t.Bool(&c.node.JoinOnly, "join-only", `Whether a node with an empty --data-dir only joins an existing cluster. Unset, nodes beyond loopback form one at "holdfast init". true refuses that, and false forms one at each empty start, which suits only throwaway clusters`)
	t.Rows()[len(t.Rows())-1].Default = "" // unset differs from false
	t.String(&c.node.PeerNamespace, "peer-namespace", "name", "Exchange no Raft traffic with, and never give way to, a peer that states another namespace, such as a copy of this cluster elsewhere in Kubernetes. A peer that states none is accepted. It is not stored, so it can change when all nodes restart together")
	t.String(&c.adminAddr, "admin-addr", "host:port", "Listen address for the admin API (HTTP): health, status and metrics")
	t.String(&c.httpAddr, "http-addr", "host:port", "Listen address for the HTTP API for locks, usually port 7423; off unless set. It has the client port's TLS settings, access rules and limits")
	t.Choice(&c.adminChanges, "admin-changes", "Hosts that may change members, leadership and locks through the admin API without authenticating: this machine (local) or, where --insecure has effect, any host that reaches --admin-addr (any)", changesLocal, changesAny)
	t.String(&c.node.AdvertiseClientAddr, "advertise-client-addr", "host:port", "Address that clients are redirected to; defaults to --client-addr, and is required if that is a wildcard address")
	t.String(&c.node.AdvertisePeerAddr, "advertise-peer-addr", "host:port", "Address that the other nodes dial; defaults to this node's entry in --peers")
	t.String(&c.node.AdvertiseAdminAddr, "advertise-admin-addr", "host:port", "Admin address that other nodes report for this node; defaults to --admin-addr")
	t.String(&c.node.AdvertiseHTTPAddr, "advertise-http-addr", "host:port", "Address that HTTP callers are redirected to; defaults to --http-addr, and is required if that is a wildcard address")
}

func raftSettings(t *settings.Table, n *cluster.Config) {
	t.Group("Raft timeouts and limits")
	t.Duration(&n.HeartbeatTimeout, "heartbeat-timeout", "Time without contact from the leader before a follower starts an election; raise it on a slow network")
	t.Duration(&n.ElectionTimeout, "election-timeout", "Time before an undecided election is retried, not counting the time to save votes; at least --heartbeat-timeout; 0s = --heartbeat-timeout")
	t.Duration(&n.LeaderLeaseTimeout, "leader-lease-timeout", "Time without contact from a quorum before the leader steps down, or --heartbeat-timeout plus about 0.4 s if its disk hangs; 50% to 100% of --heartbeat-timeout; 0s = --heartbeat-timeout")
	t.Duration(&n.CommitTimeout, "commit-timeout", "Interval at which an idle leader sends its commit index to followers")
	t.Bool(&n.LeaderHandover, "leader-handover", "As leader, transfer leadership to a follower that would commit several times faster, or if nothing commits or the clients cannot reach this node; if false, only a hung disk makes it step down")
	t.Duration(&n.SnapshotInterval, "snapshot-interval", "Interval between checks for whether a snapshot is due. Unless this is set, --snapshot-bytes is also checked as the log grows")
	t.Uint64(&n.SnapshotThreshold, "snapshot-threshold", "Take a snapshot after this many log entries")
	t.Uint64(&n.SnapshotBytes, "snapshot-bytes", "Take a snapshot after this many bytes of log, or twice the last snapshot's size if that is more; 0 limits the log by entry count only")
	t.Uint64(&n.TrailingLogs, "trailing-logs", "Log entries retained after a snapshot, for lagging followers and for falling back to the previous snapshot. If set, that many are retained regardless of size. Otherwise the log retains at most three times the bytes that trigger a snapshot, but always reaches back to the previous snapshot")
	t.Int(&n.MaxAppendEntries, "max-append-entries", "Maximum log entries per AppendEntries RPC; with the default, a lagging follower gets larger batches")
	t.Duration(&n.StoreTimeout, "store-timeout", "Timeout for one disk operation; if it is exceeded, the node exits with code 70 (a leader steps down much earlier)")
	t.Duration(&n.ProposeTimeout, "propose-timeout", "Time after which the outcome of a proposed log entry is reported as indeterminate")
	t.Duration(&n.PeerTimeout, "peer-timeout", "Timeout for one RPC to another node; at least --election-timeout; 0s = --election-timeout, but at least 2s")
	t.Duration(&n.JoinTimeout, "join-timeout", "Timeout for each step of replacing a member that lost its disk")
	t.Int(&n.MaxPeerConns, "max-peer-conns", "Maximum connections on the peer port")
}

func limitSettings(t *settings.Table, c *serveConfig) {
	f := &c.frontend
	t.Group("Capacity")
	t.Int(&f.MaxSessions, "max-sessions", "Maximum concurrent client connections. At the limit, a new one replaces a standby or unauthenticated connection, or one of the identity that has the most; otherwise it is refused")
	t.Int(&f.MaxSessionsPerAddress, "max-sessions-per-address", "Maximum client connections from one address; 0 = unlimited")
	t.Int(&f.MaxInflightPerSession, "max-inflight-per-session", "Maximum in-flight requests per connection; at the limit the server stops reading from it. The Go client sends up to 8192 acquires per connection")
	t.Int(&f.MaxWaitersPerKey, "max-waiters-per-key", "Maximum waiters per key; further acquires are rejected as Busy")
	t.Int(&f.MaxWaiters, "max-waiters", "Maximum waiters across all keys; further acquires are rejected as Busy")
	t.Int(&f.MaxGrants, "max-grants", "Maximum locks held at once; further acquires are rejected as Busy")
	t.Int(&f.MaxHoldersPerKey, "max-holders-per-key", "Maximum holders of one semaphore or shared lock, up to 65535; further acquires are rejected as Busy")
	t.Int(&f.MaxWatchers, "max-watchers", "Maximum watches waiting for a change; further ones are rejected as Busy")
	t.Int(&f.MaxValueBytes, "max-value-bytes", "Maximum total size of the values of all locks; further acquires with a value are rejected as Busy")
	t.Size(&f.MemoryBudget, "memory-budget", "Maximum memory for locks, waiters and watches together; further acquires and watches are rejected as Busy. 0 = 30% of GOMEMLIMIT, or else 26% of the cgroup's limit or the machine's memory")
	t.Duration(&f.MaxLease, "max-lease", "Longest lease or delayed release that a client may ask for, 255s to 24h; longer ones are refused")
	t.Int(&f.MaxQueue, "max-queue", "Maximum operations waiting to be proposed; further acquires are rejected as Busy")
	t.Int(&f.MaxBatchOps, "max-batch-ops", "Maximum operations per log entry; the limit applies to an entry's grants and to its other operations separately")
	t.Int(&f.MaxEntriesInflight, "max-entries-inflight", "Maximum log entries proposed but not yet applied; raising it does not help, even between distant nodes")
	t.Int(&f.WriteBufferBytes, "write-buffer-bytes", "Maximum bytes of replies that a client may leave unread before its connection is closed; at least 64 times --max-inflight-per-session")
	t.Group("Client connections")
	t.Duration(&f.WriteTimeout, "write-timeout", "Timeout for one write to a client")
	t.Duration(&f.FirstFrameTimeout, "first-frame-timeout", "Time within which a new connection must send its first request")
	t.Duration(&f.FrameTimeout, "frame-timeout", "Maximum time from the first byte of a request to its last")
	t.Duration(&f.CloseGrace, "close-grace", "How long a connection stays open after a redirect, and how long it is then drained")
	t.Duration(&f.TickInterval, "tick-interval", "Interval at which the cluster clock is written to an otherwise idle log while locks are held; bounds how late a lease expires after a leader change")
}

// finish fills in derived settings and validates the configuration.
func (c *serveConfig) finish() error {
	if err := c.rejectObsoletePause(); err != nil {
		return err
	}
	if c.node.NodeID == "" {
		return exit.Configf("--node-id is missing: name this node, for example --node-id n1")
	}
	if c.node.DataDir == "" && c.table.BareTilde("data-dir") {
		return exit.Configf(`data-dir is missing: in YAML, ~ alone means null; write a directory such as ~/holdfast, or "~" in quotes for the home directory itself`)
	}
	if c.node.DataDir == "" {
		return exit.Configf("--data-dir is missing: choose a directory that only this node uses, for example --data-dir /var/lib/holdfast")
	}
	if err := c.finishAddresses(); err != nil {
		return err
	}
	c.node.StrictSnapshotInterval = !c.table.Assumed("snapshot-interval")
	c.node.StrictTrailingLogs = !c.table.Assumed("trailing-logs")
	if err := c.node.Validate(); err != nil {
		return exit.Configf("%v", err)
	}
	if err := c.rejectZeroLimits(); err != nil {
		return err
	}
	if err := c.frontend.Validate(); err != nil {
		return exit.Configf("%v", err)
	}
	if c.grace < time.Second {
		return exit.Configf("--shutdown-grace is %v: use 1s or more", c.grace)
	}
	prefixes, err := holds.ParsePrefixes(c.prefixEntries)
	if err != nil {
		return exit.Configf("--metrics-prefixes: %v", err)
	}
	c.prefixes = prefixes
	return c.security.validate()
}

// prefixWarnings describes the metrics prefixes that probably match no key, so that their alert would never fire.
func (c *serveConfig) prefixWarnings() []string {
	var texts []string
	for _, p := range c.prefixes {
		texts = append(texts, p.Text)
	}
	return cli.SeparatorWarnings("metrics-prefixes", texts)
}

// rejectZeroLimits rejects 0 for the limits in which frontend.Config would take it to mean the default.
func (c *serveConfig) rejectZeroLimits() error {
	switch f := &c.frontend; {
	case f.MaxHoldersPerKey == 0:
		return exit.Configf("--max-holders-per-key is 0: set it to 1 or more")
	case f.MaxWatchers == 0:
		return exit.Configf("--max-watchers is 0: set it to 1 or more")
	case f.MaxValueBytes == 0:
		return exit.Configf("--max-value-bytes is 0: set it to 1 or more")
	case f.MaxLease == 0:
		return exit.Configf("--max-lease is 0s: set it to between 255s, which protocol version 1 allows, and 24h")
	}
	return nil
}
