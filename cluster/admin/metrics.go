package admin

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/holdfast-lock/holdfast/cluster"
	"github.com/holdfast-lock/holdfast/cluster/frontend"
	"github.com/holdfast-lock/holdfast/internal/handshake"
	"github.com/holdfast-lock/holdfast/internal/history"
	"github.com/holdfast-lock/holdfast/internal/monitor/problem"
	"github.com/holdfast-lock/holdfast/internal/monitor/replicacheck"
)

// scrapeSample is the node's state at one scrape.
type scrapeSample struct {
	node    cluster.Status
	ready   bool
	grants  int
	clients frontend.Stats
	fsyncs  cluster.FsyncLatency

	tolerated    int
	undialable   int
	stopDelayed  bool
	valueBytes   int
	longestLease time.Duration
	history      history.Stats
	lastBackup   int64
	backupMaxAge time.Duration
	replicas     replicacheck.Result
}

// metric is one time series. Its value is taken from the sample at scrape time.
type metric struct {
	name, help string
	kind       prometheus.ValueType
	label      string // "name=value", or empty
	value      func(*scrapeSample) float64
}

const (
	gauge   = prometheus.GaugeValue
	counter = prometheus.CounterValue
)

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// started is read once. The process collector derives its start time from the system's boot time, which
// moves whenever the clock is corrected.
var started = float64(time.Now().Unix())

// nodeMetrics describe the Raft node.
var nodeMetrics = []metric{
	{"holdfast_start_time_seconds", "Unix time at which the process started; unaffected by later clock corrections.", gauge, "", func(*scrapeSample) float64 { return started }},
	{"holdfast_history_bytes", "Size of the lock history on disk.", gauge, "", func(r *scrapeSample) float64 { return float64(r.history.Bytes) }},
	{"holdfast_history_dropped_rows_total", "Rows missing from the lock history because the disk was too slow, full or failing.", counter, "", func(r *scrapeSample) float64 { return float64(r.history.Dropped) }},
	{"holdfast_jobs_evicted_total", "Scheduled or repeated jobs that the full index of jobs has lost.", counter, "", func(r *scrapeSample) float64 { return float64(r.history.Evictions.Count) }},
	{"holdfast_backup_saved_timestamp_seconds", "Unix time at which a backup was last reported as saved; 0 if none was since the process started.", gauge, "", func(r *scrapeSample) float64 { return float64(r.lastBackup) }},
	{"holdfast_backup_max_age_seconds", "The --backup-max-age setting; 0 if no backups are expected.", gauge, "", func(r *scrapeSample) float64 { return r.backupMaxAge.Seconds() }},
	{"holdfast_ready", "1 if the node is the leader, or is caught up and has recently heard from one.", gauge, "", func(r *scrapeSample) float64 { return boolValue(r.ready) }},
	{"holdfast_failures_tolerated", "Voters that may fail, whichever they are, leaving a quorum that is connected and caught up; -1 if the node sees none now.", gauge, "", func(r *scrapeSample) float64 { return float64(r.tolerated) }},
	{"holdfast_peers_undialable", "Voters that are running, but to which this node cannot open a new connection.", gauge, "", func(r *scrapeSample) float64 { return float64(r.undialable) }},
	{"holdfast_files_missing", "1 while files of the data directory are no longer at their paths, so that a restart would lose the node's data.", gauge, "", func(r *scrapeSample) float64 { return boolValue(problem.Has(r.node.Problems, problem.FilesMissing)) }},
	{"holdfast_replicas_differ", "1 while another member's lock table differs from this node's after the same log entries.", gauge, "", func(r *scrapeSample) float64 { return boolValue(r.replicas.Groups != "") }},
	{"holdfast_replicas_agreed_timestamp_seconds", "Unix time at which the lock tables of all members last agreed; 0 if they have not since the process started, or the node is alone.", gauge, "", func(r *scrapeSample) float64 { return float64(max(r.replicas.LastAgreement.Unix(), 0)) }},
	{"holdfast_stop_delayed", "1 while the node has been told to stop and keeps running because the quorum needs it.", gauge, "", func(r *scrapeSample) float64 { return boolValue(r.stopDelayed) }},
	{"holdfast_leader", "1 if the node is the leader and serves clients.", gauge, "", func(r *scrapeSample) float64 { return boolValue(r.node.Role == cluster.RoleLeader) }},
	{"holdfast_term", "Current Raft term.", gauge, "", func(r *scrapeSample) float64 { return float64(r.node.Term) }},
	{"holdfast_epoch", "Log index at which the current leader took over; changes with every leader change.", gauge, "", func(r *scrapeSample) float64 { return float64(r.node.Epoch) }},
	{"holdfast_leader_handovers_total", "Times that this node gave up leadership because a follower would commit several times faster, it committed nothing, or its clients could not reach it.", counter, "", func(r *scrapeSample) float64 { return float64(r.node.Handovers) }},
	{"holdfast_applied_index", "Last log index applied to the lock table.", gauge, "", func(r *scrapeSample) float64 { return float64(r.node.AppliedIndex) }},
	{"holdfast_commit_index", "Highest log index that the node knows to be committed.", gauge, "", func(r *scrapeSample) float64 { return float64(r.node.CommitIndex) }},
	{"holdfast_last_index", "Last index in this node's log.", gauge, "", func(r *scrapeSample) float64 { return float64(r.node.LastIndex) }},
	{"holdfast_cluster_clock_seconds", "Cluster clock, on which leases are measured, as applied on this node.", gauge, "", func(r *scrapeSample) float64 { return r.node.Clock.Seconds() }},
	{"holdfast_last_outage_seconds", "Length of the last outage that a job with the default lease may not have survived; 0 if none is known.", gauge, "", func(r *scrapeSample) float64 { return r.node.LastOutage.Seconds() }},
	{"holdfast_last_outage_timestamp_seconds", "Unix time at which the last outage ended, by the leader's clock; 0 if none is known.", gauge, "", (*scrapeSample).lastOutageTimestamp},
	{"holdfast_leader_contact_age_seconds", "Time since the last contact with the leader; 0 on the leader, -1 if never.", gauge, "", func(r *scrapeSample) float64 {
		if r.node.LastContact < 0 {
			return -1
		}
		return r.node.LastContact.Seconds()
	}},
	{"holdfast_members", "Members in the latest Raft configuration.", gauge, "suffrage=voter", func(r *scrapeSample) float64 { return float64(members(r, true)) }},
	{"holdfast_members", "Members in the latest Raft configuration.", gauge, "suffrage=nonvoter", func(r *scrapeSample) float64 { return float64(members(r, false)) }},
	{"holdfast_grants", "Locks held, as applied on this node; each holder of a key counts.", gauge, "", func(r *scrapeSample) float64 { return float64(r.grants) }},
	{"holdfast_value_bytes", "Total size of the values of all grants, as applied on this node.", gauge, "", func(r *scrapeSample) float64 { return float64(r.valueBytes) }},
	{"holdfast_longest_lease_seconds", "Longest lease or delayed release granted so far; 255 at least.", gauge, "", (*scrapeSample).longestLeaseSeconds},
}

func members(r *scrapeSample, voters bool) (n int) {
	for _, m := range r.node.Members {
		if m.Voter == voters {
			n++
		}
	}
	return n
}

// clientMetrics describe the front end. Counters reset when the process restarts.
var clientMetrics = []metric{
	{"holdfast_sessions", "Open client connections.", gauge, "", func(r *scrapeSample) float64 { return float64(r.clients.Sessions) }},
	{"holdfast_waiters", "Acquires queued for a held key.", gauge, "", func(r *scrapeSample) float64 { return float64(r.clients.Waiters) }},
	{"holdfast_watchers", "Watch requests waiting for a key's holders to change.", gauge, "", func(r *scrapeSample) float64 { return float64(r.clients.Watchers) }},
	{"holdfast_memory_used_bytes", "Memory of grants, waiters and watchers, as counted against the budget.", gauge, "", func(r *scrapeSample) float64 { return float64(r.clients.MemoryUsed) }},
	{"holdfast_memory_budget_bytes", "The value of --memory-budget in effect; 0 if there is none.", gauge, "", func(r *scrapeSample) float64 { return float64(r.clients.MemoryBudget) }},
	{"holdfast_grant_pause_remaining_seconds", "Time left of the cluster's pause; 0 if grants are not paused.", gauge, "", func(r *scrapeSample) float64 { return r.clients.PauseLeft.Seconds() }},
	{"holdfast_queue_operations", "Operations waiting to be proposed in a log entry.", gauge, "", func(r *scrapeSample) float64 { return float64(r.clients.Queue) }},
	{"holdfast_sessions_accepted_total", "Client connections accepted.", counter, "", func(r *scrapeSample) float64 { return float64(r.clients.SessionsAccepted) }},
	{"holdfast_sessions_turned_away_total", "Client connections rejected at --max-sessions or --max-sessions-per-address, or closed for lack of memory.", counter, "", func(r *scrapeSample) float64 { return float64(r.clients.SessionsTurnedAway) }},
	{"holdfast_tls_handshakes_shed_total", "TLS connections closed because too many handshakes were waiting.", counter, "", func(*scrapeSample) float64 { return float64(handshake.Shed()) }},
	{"holdfast_acquires_total", "Acquires received as the leader.", counter, "", func(r *scrapeSample) float64 { return float64(r.clients.Acquires) }},
	{"holdfast_acquires_queued_total", "Acquires that queued because their key was held.", counter, "", func(r *scrapeSample) float64 { return float64(r.clients.Queued) }},
	{"holdfast_forbidden_total", "Requests rejected and connections closed by authentication or authorization.", counter, "", func(r *scrapeSample) float64 { return float64(r.clients.Forbidden) }},
	answer("acquired", func(s *frontend.Stats) uint64 { return s.Granted }),
	answer("timeout", func(s *frontend.Stats) uint64 { return s.Timeouts }),
	answer("busy", func(s *frontend.Stats) uint64 { return s.Busy }),
	answer("released", func(s *frontend.Stats) uint64 { return s.Released }),
	answer("kept", func(s *frontend.Stats) uint64 { return s.Kept }),
	answer("not_held", func(s *frontend.Stats) uint64 { return s.NotHeld }),
	answer("moved", func(s *frontend.Stats) uint64 { return s.Moved }),
	answer("refused", func(s *frontend.Stats) uint64 { return s.Refused }),
	answer("unknown", func(s *frontend.Stats) uint64 { return s.Unknown }),
	{"holdfast_grants_expired_total", "Grants that ended by lease expiry.", counter, "", func(r *scrapeSample) float64 { return float64(r.clients.Expired) }},
	{"holdfast_grants_orphaned_total", "Grants released immediately because their client was gone.", counter, "", func(r *scrapeSample) float64 { return float64(r.clients.Orphans) }},
	{"holdfast_grant_wait_seconds_total", "Time from an acquire to its grant, summed over all grants.", counter, "", func(r *scrapeSample) float64 { return float64(r.clients.WaitedMS) / 1000 }},
	{"holdfast_log_entries_total", "Log entries proposed.", counter, "", func(r *scrapeSample) float64 { return float64(r.clients.Entries) }},
	{"holdfast_log_commit_seconds_total", "Time from proposing a log entry until it is applied, summed over all entries.", counter, "", func(r *scrapeSample) float64 { return r.clients.Committing.Seconds() }},
	{"holdfast_log_operations_total", "Operations in proposed log entries.", counter, "", func(r *scrapeSample) float64 { return float64(r.clients.EntryOps) }},
}

// answer returns one series of holdfast_answers_total.
func answer(name string, count func(*frontend.Stats) uint64) metric {
	return metric{
		"holdfast_answers_total", "Requests by outcome; unknown means that the connection was closed because the commit outcome was unknown.",
		counter, "answer=" + name, func(r *scrapeSample) float64 { return float64(count(&r.clients)) },
	}
}

// The metrics whose series are known only at a scrape.
var (
	busyDesc   = prometheus.NewDesc("holdfast_busy_total", "Requests answered Busy, by the limit that they would have exceeded.", []string{"limit"}, nil)
	expiryDesc = prometheus.NewDesc("holdfast_certificate_expiry_timestamp_seconds", "Unix time at which the certificate in use on a port expires.", []string{"port"}, nil)
	driftDesc  = prometheus.NewDesc("holdfast_settings_differing", "Settings, the access rules among them, on which the members have a lasting difference.", nil, nil)
	staleDesc  = prometheus.NewDesc("holdfast_security_files_stale", "Certificates and ACL files that failed to reload, so that an older version is still in use.", nil, nil)
)

// collector reads the node once per scrape. It keeps nothing between scrapes.
type collector struct {
	*handler
	series []series
	build  prometheus.Metric
}

type series struct {
	metric
	desc *prometheus.Desc
}

func register(h *handler) error {
	c := &collector{handler: h}
	cfg := h.cfg
	build := prometheus.NewDesc("holdfast_build_info", "Always 1; the labels give the holdfast and Go versions.", nil,
		prometheus.Labels{"version": cfg.Version, "goversion": runtime.Version()})
	c.build = prometheus.MustNewConstMetric(build, gauge, 1)

	for _, list := range [][]metric{nodeMetrics, clientMetrics} {
		for _, m := range list {
			var labels prometheus.Labels
			if name, value, ok := strings.Cut(m.label, "="); ok {
				labels = prometheus.Labels{name: value}
			}
			c.series = append(c.series, series{m, prometheus.NewDesc(m.name, m.help, nil, labels)})
		}
	}

	for _, add := range []prometheus.Collector{
		c, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	} {
		if err := cfg.Registry.Register(add); err != nil {
			return fmt.Errorf("register metrics: %w", err)
		}
	}
	return nil
}

func (r *scrapeSample) longestLeaseSeconds() float64 {
	if r.node.Replaying {
		return math.NaN() // unknown; max() over the nodes ignores it
	}
	return r.longestLease.Seconds()
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	out <- c.build.Desc()
	for _, s := range c.series {
		out <- s.desc
	}
	out <- busyDesc
	out <- expiryDesc
	out <- clientExpiryDesc
	out <- renewalDueDesc
	out <- staleDesc
	out <- driftDesc
	out <- diskLowDesc
	for _, h := range histograms {
		out <- h.desc
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	node := c.cfg.Node.Status()
	voters := c.cfg.Node.Quorum()
	view := voters.View()
	r := scrapeSample{
		node:    node,
		ready:   c.cfg.Node.Ready() == nil,
		grants:  c.cfg.Locks.Len(),
		clients: c.cfg.Clients.Stats(),
		fsyncs:  c.cfg.Node.FsyncLatency(),

		tolerated:    view.Tolerated(),
		undialable:   view[node.NodeID].UndialablePeers(),
		stopDelayed:  voters.StopDelayed(),
		valueBytes:   c.cfg.Locks.ValueBytes(),
		longestLease: c.cfg.Locks.LongestLease(),
		lastBackup:   c.lastBackup.Load(),
		backupMaxAge: c.cfg.BackupMaxAge,
		replicas:     c.cfg.Monitor.Replicas(),
	}
	if recorder := c.cfg.Node.History(); recorder != nil {
		r.history = recorder.Stats()
	}

	out <- c.build
	for _, s := range c.series {
		out <- prometheus.MustNewConstMetric(s.desc, s.kind, s.value(&r))
	}
	out <- prometheus.MustNewConstMetric(driftDesc, gauge, float64(len(c.cfg.Monitor.Drift().Differences)))

	if files := c.cfg.Files; files != nil {
		out <- prometheus.MustNewConstMetric(staleDesc, gauge, float64(files.Stale()))
		for _, port := range files.Ports() {
			out <- prometheus.MustNewConstMetric(expiryDesc, gauge, float64(port.Expires().Unix()), port.Name())
		}
	}
	c.collectExpiries(r.node.NodeID, out)
	c.collectDisk(out)

	for limit, n := range c.cfg.Clients.BusyReplies() {
		out <- prometheus.MustNewConstMetric(busyDesc, counter, float64(n), limit)
	}
	for _, h := range histograms {
		out <- h.collect(&r)
	}
}
