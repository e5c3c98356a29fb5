# Alerts for Prometheus. Each is explained in docs/alerts.md, under its name. A
# cluster is told from another by its job, see prometheus.yaml.
groups:
  - name: holdfast
    interval: 5s # Prometheus' own is a minute, in which a whole outage fits
    rules:
      - alert: HoldfastNoLeader
        # A node is ready while it leads or hears a leader, which Prometheus itself may not reach.
        # Where nobody answers at all there is no leader either.
        expr: (sum by (job) (holdfast_ready) or 0 * sum by (job) (up{job=~"holdfast.*"})) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.job }} has no leader
          description: Nothing is granted, kept or released. Locks that are held stay held.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnoleader

      - alert: HoldfastNotWatched
        # Pods without an address are not in the DNS, and so no targets: the alerts on their metrics stay silent.
        expr: absent(up{job=~"holdfast.*"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Prometheus finds no node of holdfast
          description: "Either there is none, or it looks in the wrong place: how the cluster fares is unknown."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnotwatched

      - alert: HoldfastNoSpareNode
        # With a majority and no more, the next failure stops the cluster. A node that was removed and still runs
        # knows the members of then: only those that are ready are asked.
        expr: |
          sum by (job) (holdfast_ready) <= floor(max by (job) (holdfast_members{suffrage="voter"} and on (job, instance) holdfast_ready == 1) / 2) + 1
            and max by (job) (holdfast_members{suffrage="voter"} and on (job, instance) holdfast_ready == 1) > 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.job }} stops if it loses one more node
          description: Only {{ $value }} nodes are ready.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnosparenode

      - alert: HoldfastNodeMissing
        # Also one that Prometheus does not know of, as a pod that waits for a machine.
        expr: sum by (job) (holdfast_ready) < max by (job) (holdfast_members{suffrage="voter"} and on (job, instance) holdfast_ready == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} has members that are not ready
          description: Only {{ $value }} nodes are ready, fewer than vote.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnodemissing

      - alert: HoldfastNodeDown
        expr: up{job=~"holdfast.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} does not answer
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnodedown

      - alert: HoldfastNodeNotReady
        expr: holdfast_ready == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} runs, but knows no leader
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnodenotready

      - alert: HoldfastNodeRestarts
        expr: changes(holdfast_start_time_seconds[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} ends again and again
          description: It was started {{ $value }} times within 15 minutes.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnoderestarts

      - alert: HoldfastLeaderUnsteady
        # A rolling restart changes the leader once a node at most.
        expr: max by (job) (changes(holdfast_epoch[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: The leader of {{ $labels.job }} keeps changing
          description: It changed {{ $value }} times within 15 minutes. Each change is a pause for everyone.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastleaderunsteady

      - alert: HoldfastNodeLags
        # Nodes are scraped up to 5 s apart, in which a busy cluster writes thousands of entries: so
        # what a node has applied is held against what was committed 10 s ago.
        expr: max by (job) (holdfast_commit_index offset 10s) - on (job) group_right () holdfast_applied_index > 5000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} does not catch up
          description: It lacks {{ $value }} log entries that were committed 10 seconds ago.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnodelags

      - alert: HoldfastMemberWithoutVote
        expr: max by (job) (holdfast_members{suffrage="nonvoter"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A member of {{ $labels.job }} has had no vote for 15 minutes
          description: It does not count when nodes fail.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastmemberwithoutvote

      - alert: HoldfastSlowCommits
        expr: |
          sum by (job) (rate(holdfast_log_commit_seconds_total[5m]))
            / sum by (job) (rate(holdfast_log_entries_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} takes long to commit
          description: "{{ $value | humanizeDuration }} for one log entry on average. Each lock waits for one at least."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastslowcommits

      - alert: HoldfastSlowFsync
        # Each node is judged by itself: one slow disk does not show in commit latency until another node fails.
        # "for" exceeds the rate window, so that a single stall on an idle node does not fire.
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(holdfast_fsync_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} has a slow disk
          description: The p99 fsync latency is {{ $value | humanizeDuration }}. Elections start to time out at about 200ms.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastslowfsync

      - alert: HoldfastCommitStalls
        # Catches stalls that the mean in HoldfastSlowCommits hides.
        expr: histogram_quantile(0.99, sum by (job, le) (rate(holdfast_commit_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Some commits of {{ $labels.job }} stall
          description: The p99 commit latency is {{ $value | humanizeDuration }}.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastcommitstalls

      - alert: HoldfastSlowGrants
        # Time queued behind a holder is not in this histogram, so lock contention does not fire it.
        expr: histogram_quantile(0.99, sum by (job, le) (rate(holdfast_grant_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} is slow to grant free locks
          description: The p99 time to grant is {{ $value | humanizeDuration }}, not counting time queued behind a holder.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastslowgrants

      - alert: HoldfastBusy
        expr: sum by (job) (rate(holdfast_answers_total{answer="busy"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} refuses acquires because a bound is reached
          description: "{{ $value | humanize }} a second are answered Busy."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastbusy

      - alert: HoldfastConnectionsTurnedAway
        expr: rate(holdfast_sessions_turned_away_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} closes new connections
          description: It has as many as --max-sessions allows, or from one address as many as --max-sessions-per-address.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastconnectionsturnedaway

      - alert: HoldfastFateUnknown
        expr: sum by (job) (rate(holdfast_answers_total{answer="unknown"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Clients of {{ $labels.job }} do not learn what became of their requests
          description: One failure causes a few; these do not end.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastfateunknown

      - alert: HoldfastLeasesRunOut
        # Locks are released; a lease that ends by itself had a holder who died or hung.
        expr: |
          sum by (job) (increase(holdfast_grants_expired_total[15m])) > 10
            and sum by (job) (increase(holdfast_grants_expired_total[15m]))
              > 0.05 * sum by (job) (increase(holdfast_answers_total{answer="acquired"}[15m]))
        labels: {severity: warning}
        annotations:
          summary: Many locks of {{ $labels.job }} are never released
          description: "{{ $value | humanize }} leases ran out within 15 minutes, more than one in twenty."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastleasesrunout

      - alert: HoldfastCertificateEnds
        expr: holdfast_certificate_expiry_timestamp_seconds - time() < 7 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: A certificate of node {{ $labels.instance }} of {{ $labels.job }} runs out
          description: The {{ $labels.port }} port's is good for another {{ $value | humanizeDuration }}.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastcertificateends

      - alert: HoldfastSecurityFilesStale
        expr: holdfast_security_files_stale > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} cannot use its newest certificates or rules
          description: It goes on with the older ones. Its log says what is wrong with the new.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastsecurityfilesstale

      - alert: HoldfastDiskFull
        # From the kubelet, and from node_exporter where the data directory has a file system of its
        # own. All nodes write the same log, so their disks run full together.
        expr: |
          kubelet_volume_stats_available_bytes{persistentvolumeclaim=~"data-holdfast-.*"} / kubelet_volume_stats_capacity_bytes < 0.2
            or node_filesystem_avail_bytes{mountpoint="/var/lib/holdfast"} / node_filesystem_size_bytes < 0.2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of a holdfast node runs full, {{ or $labels.persistentvolumeclaim $labels.instance }}
          description: "{{ $value | humanizePercentage }} are free. A node whose disk is full ends."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastdiskfull

      - alert: HoldfastBackupOld
        # From kube-state-metrics, which knows no last success before the first.
        expr: |
          time() - (kube_cronjob_status_last_successful_time{cronjob="holdfast-backup"} or kube_cronjob_created{cronjob="holdfast-backup"}) > 3 * 3600
        labels: {severity: warning}
        annotations:
          summary: There is no new backup of the cluster in {{ $labels.namespace }}
          description: "None was made in the last {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastbackupold

      - alert: HoldfastFewFilesLeft
        expr: process_open_fds{job=~"holdfast.*"} > 0.8 * process_max_fds{job=~"holdfast.*"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} is about to run out of file descriptors
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastfewfilesleft
