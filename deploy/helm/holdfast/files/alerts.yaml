# Alerts for Prometheus. Each is explained in docs/alerts.md, under its name. A
# cluster is identified by its job label, see prometheus.yaml.
groups:
  - name: holdfast
    interval: 5s # the default of one minute could miss a whole outage
    rules:
      - alert: HoldfastNoLeader
        # Uses readiness: a follower may hear from a leader that Prometheus cannot reach.
        # Also fires when no node can be scraped.
        expr: (sum by (job) (holdfast_ready) or 0 * sum by (job) (up{job=~"holdfast.*"})) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.job }} has no leader
          description: Locks cannot be acquired, renewed or released. Held locks stay held.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnoleader

      - alert: HoldfastRecentOutage
        # The nodes export only outages that the default lease may not survive. A node that replays its log mistakes a
        # step of the wall clock for one, so it counts only if it started before the outage could have been scraped.
        expr: |
          max by (job) (
            holdfast_last_outage_seconds > 0
              and holdfast_last_outage_timestamp_seconds > time() - 15 * 60
              and holdfast_last_outage_timestamp_seconds > holdfast_start_time_seconds - 60
          )
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} had an outage that may have stopped jobs
          description: "Renewals were held up for about {{ $value | humanizeDuration }}. The default lease survives 6.5s."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastrecentoutage

      - alert: HoldfastNotWatched
        # A pod without an IP address is not in DNS and so is not a target: no other alert would fire.
        # absent() is silent while any cluster has a target, so the second part names each job that has lost all of its own.
        # In the chart, both parts name the job. "on (job)" keeps only one, even if an enforced namespace label sets them apart.
        expr: |
          absent(up{job=~"holdfast.*"})
            or on (job) (max by (job) (max_over_time(up{job=~"holdfast.*"}[1h])) unless on (job) up{job=~"holdfast.*"})
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Prometheus has no holdfast targets{{ with $labels.job }} in job {{ . }}{{ end }}
          description: "No node is running, or the scrape configuration is wrong. The state of the cluster is unknown."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnotwatched

      - alert: HoldfastNoSpareNode
        # With a bare quorum, the next failure stops the cluster. Only ready nodes supply the voter count,
        # because a removed node that is still running reports an outdated configuration. The nodes' own count
        # also covers disks and the links between followers.
        expr: |
          (
            sum by (job) (holdfast_ready) <= floor(max by (job) (holdfast_members{suffrage="voter"} and on (job, instance) holdfast_ready == 1) / 2) + 1
              or sum by (job) (holdfast_ready) and max by (job) (holdfast_failures_tolerated and on (job, instance) holdfast_ready == 1) < 1
          )
            and max by (job) (holdfast_members{suffrage="voter"} and on (job, instance) holdfast_ready == 1) > 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.job }} loses its quorum if one more node fails
          description: "{{ $value }} nodes are ready, and too few of them could take over."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnosparenode

      - alert: HoldfastPeerUndialable
        # A peer that is down or restarts is not counted.
        expr: holdfast_peers_undialable > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} cannot dial {{ $value }} of its running peers
          description: The next leader change may fail. "holdfast status" names the links and the cause.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastpeerundialable

      - alert: HoldfastNodeMissing
        # Also catches a member that is not a Prometheus target, such as a pending pod.
        expr: sum by (job) (holdfast_ready) < max by (job) (holdfast_members{suffrage="voter"} and on (job, instance) holdfast_ready == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} has members that are not ready
          description: Only {{ $value }} nodes are ready, fewer than the number of voters.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnodemissing

      - alert: HoldfastStopDelayed
        # A routine stop can wait 35 s for another node's readiness delay.
        expr: holdfast_stop_delayed == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} delays its stop because the quorum needs it
          description: The cluster loses its quorum when the node's grace period ends.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfaststopdelayed

      - alert: HoldfastFilesMissing
        expr: holdfast_files_missing == 1
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} has lost its data files
          description: Do not restart any node. Run "holdfast snapshot save FILE" first.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastfilesmissing

      - alert: HoldfastReplicasDiffer
        # Intact nodes report the difference too, so the alert names no instance.
        expr: max by (job) (holdfast_replicas_differ) == 1
        labels: {severity: critical}
        annotations:
          summary: The nodes of {{ $labels.job }} have different lock tables
          description: A held key can be granted again. Restart no node and transfer no leadership before you have read the runbook.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastreplicasdiffer

      - alert: HoldfastGrantsPaused
        # Followers count too, because any of them can become the leader.
        expr: max by (job) (holdfast_grant_pause_remaining_seconds) > 0
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.job }} is set to grant no new locks
          description: "The pause ends in {{ $value | humanizeDuration }}. Renewals and releases go on."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastgrantspaused

      - alert: HoldfastNodeDown
        expr: up{job=~"holdfast.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} cannot be scraped
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnodedown

      - alert: HoldfastNodeNotReady
        expr: holdfast_ready == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} is running but not ready
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnodenotready

      - alert: HoldfastNodeRestarts
        expr: changes(holdfast_start_time_seconds[15m]) > 2
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} keeps restarting
          description: It restarted {{ $value }} times in 15 minutes.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnoderestarts

      - alert: HoldfastLeaderUnsteady
        # A rolling restart changes the leader at most once per node.
        expr: max by (job) (changes(holdfast_epoch[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: The leader of {{ $labels.job }} keeps changing
          description: It changed {{ $value }} times in 15 minutes. Each change pauses all clients.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastleaderunsteady

      - alert: HoldfastSlowLeader
        # Clients have recovered, so only this alert shows that the node still has a problem.
        expr: increase(holdfast_leader_handovers_total[30m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} was too slow to lead
          description: It handed over to a faster node. Check its disk, CPU and network before another node fails.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastslowleader

      - alert: HoldfastNodeLags
        # Nodes are scraped up to 5 s apart, and a busy cluster writes thousands of entries in that time.
        # The applied index is therefore compared with the commit index of 10 s ago.
        expr: max by (job) (holdfast_commit_index offset 10s) - on (job) group_right () holdfast_applied_index > 5000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} lags behind the log
          description: It has not applied {{ $value }} log entries that were committed 10 seconds ago.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnodelags

      - alert: HoldfastMemberWithoutVote
        expr: max by (job) (holdfast_members{suffrage="nonvoter"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A member of {{ $labels.job }} has been a non-voter for 15 minutes
          description: A non-voter does not count toward the quorum.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastmemberwithoutvote

      - alert: HoldfastSlowCommits
        expr: |
          sum by (job) (rate(holdfast_log_commit_seconds_total[5m]))
            / sum by (job) (rate(holdfast_log_entries_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} has high commit latency
          description: "{{ $value | humanizeDuration }} per log entry on average. Every grant waits for at least one commit."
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
        # A grant pause is no limit. While it causes Busy replies, only those that name a limit count.
        expr: |
          sum by (job) (rate(holdfast_answers_total{answer="busy"}[5m])) > 0
            unless sum by (job) (rate(holdfast_busy_total{limit="no-grants-until"}[5m])) > 0
          or sum by (job) (rate(holdfast_busy_total{limit!="no-grants-until"}[5m])) > 0
            and sum by (job) (rate(holdfast_busy_total{limit="no-grants-until"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} rejects acquires because a limit is reached
          description: "{{ $value | humanize }} acquires per second get a Busy reply."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastbusy

      - alert: HoldfastConnectionsTurnedAway
        expr: rate(holdfast_sessions_turned_away_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} rejects new connections
          description: It has reached --max-sessions or --max-sessions-per-address.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastconnectionsturnedaway

      - alert: HoldfastFateUnknown
        expr: sum by (job) (rate(holdfast_answers_total{answer="unknown"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Clients of {{ $labels.job }} keep getting unknown request outcomes
          description: A failover causes a few unknown outcomes, but these have continued for 10 minutes.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastfateunknown

      - alert: HoldfastLeasesRunOut
        # Locks are normally released. An expired lease means that its holder crashed or hung.
        expr: |
          sum by (job) (increase(holdfast_grants_expired_total[15m])) > 10
            and sum by (job) (increase(holdfast_grants_expired_total[15m]))
              > 0.05 * sum by (job) (increase(holdfast_answers_total{answer="acquired"}[15m]))
        labels: {severity: warning}
        annotations:
          summary: Many locks of {{ $labels.job }} expire instead of being released
          description: "{{ $value | humanize }} leases expired in 15 minutes, more than 5% of all grants."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastleasesrunout

      - alert: HoldfastHeldTooLong
        # Only for prefixes with a duration in --metrics-prefixes. A node may know only a lower bound of the age,
        # so the highest counts. No node reports during an election, which max_over_time bridges.
        expr: |
          max by (job, prefix) (max_over_time(holdfast_prefix_oldest_age_seconds[1m]))
            > min by (job, prefix) (max_over_time(holdfast_prefix_max_age_seconds[1m]) > 0)
        labels: {severity: warning}
        annotations:
          summary: A lock under "{{ $labels.prefix }}" in {{ $labels.job }} is held too long
          description: "It has been held for at least {{ $value | humanizeDuration }}. Its job may hang."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastheldtoolong

      - alert: HoldfastHoldAgeUnknown
        # No node knows when the grant began, and none has run long enough for its lower bound to reach the limit.
        # The last condition leaves out a grant that began while a node ran, because its lower bound is accurate.
        expr: |
          min by (job, prefix) (holdfast_prefix_max_age_seconds > 0)
            > on (job) group_left () (time() - min by (job) (holdfast_start_time_seconds))
          and max by (job, prefix) (holdfast_prefix_oldest_age_exact) == 0
          and max by (job, prefix) (holdfast_prefix_oldest_age_seconds) > 300
          and max by (job, prefix) (holdfast_prefix_oldest_age_seconds)
            > on (job) group_left () (time() - min by (job) (holdfast_start_time_seconds) - 300)
        labels: {severity: warning}
        annotations:
          summary: No node of {{ $labels.job }} knows the age of a lock under "{{ $labels.prefix }}"
          description: HoldfastHeldTooLong may fire late for it.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastholdageunknown

      - alert: HoldfastCertificateNotRenewed
        expr: max by (job, kind, name) (holdfast_certificate_renewal_due) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The {{ $labels.kind }} certificate {{ $labels.name }} of {{ $labels.job }} is due for renewal
          description: New connections fail once it has expired. "holdfast status" says when that is.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastcertificatenotrenewed

      - alert: HoldfastCertificateEnds
        # A short-lived certificate is always this close to its end, so it counts only once it is due.
        expr: |
          holdfast_certificate_expiry_timestamp_seconds - time() < 7 * 86400
            unless on (job, instance) max by (job, instance) (holdfast_certificate_renewal_due{kind!="client"}) == 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: A certificate of node {{ $labels.instance }} of {{ $labels.job }} expires soon
          description: The {{ $labels.port }} port's certificate expires in {{ $value | humanizeDuration }}.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastcertificateends

      - alert: HoldfastSettingsDiffer
        expr: max by (job) (holdfast_settings_differing) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The nodes of {{ $labels.job }} have different access rules or settings
          description: Clients can lose access and locks at the next leader change. "holdfast status" names the nodes.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastsettingsdiffer

      - alert: HoldfastSecurityFilesStale
        expr: holdfast_security_files_stale > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} failed to reload a certificate or the access file
          description: It still uses the previous version. See its log for the cause.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastsecurityfilesstale

      - alert: HoldfastDiskFull
        # From the kubelet, and from node_exporter where the data directory has a file system of its
        # own. All nodes write the same log, so their disks fill up together.
        expr: |
          kubelet_volume_stats_available_bytes{persistentvolumeclaim=~"data-holdfast-.*"} / kubelet_volume_stats_capacity_bytes < 0.2
            or node_filesystem_avail_bytes{mountpoint="/var/lib/holdfast"} / node_filesystem_size_bytes < 0.2
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of a holdfast node is almost full, {{ or $labels.persistentvolumeclaim $labels.instance }}
          description: "{{ $value | humanizePercentage }} is free. A node exits when its disk is full."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastdiskfull

      - alert: HoldfastDiskLow
        # The node's own measurement, which also covers inodes and a data directory on the root disk.
        expr: holdfast_disk_low == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The disk of {{ $labels.instance }} is nearly out of {{ $labels.resource }}
          description: A node exits when its disk has no room for the next log segment.
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastdisklow

      - alert: HoldfastBackupOld
        # From kube-state-metrics, which has no last success time until the first backup succeeds.
        expr: |
          time() - (kube_cronjob_status_last_successful_time{cronjob="holdfast-backup"} or kube_cronjob_created{cronjob="holdfast-backup"}) > 3 * 3600
        labels: {severity: warning}
        annotations:
          summary: There is no recent backup of the cluster in {{ $labels.namespace }}
          description: "No backup has succeeded in the last {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastbackupold

      - alert: HoldfastBackupOverdue
        # Only for nodes with --backup-max-age. A restart clears a node's record of the last backup, so the
        # age counts from the start of the longest-running node if that is later.
        expr: |
          time() - (
            max by (job) (holdfast_backup_saved_timestamp_seconds) > min by (job) (holdfast_start_time_seconds and holdfast_backup_max_age_seconds > 0)
              or min by (job) (holdfast_start_time_seconds and holdfast_backup_max_age_seconds > 0)
          ) > max by (job) (holdfast_backup_max_age_seconds)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Cluster {{ $labels.job }} has no recent backup
          description: "No backup has been saved for at least {{ $value | humanizeDuration }}."
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastbackupoverdue

      - alert: HoldfastFewFilesLeft
        expr: process_open_fds{job=~"holdfast.*"} > 0.8 * process_max_fds{job=~"holdfast.*"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.instance }} of {{ $labels.job }} is about to run out of file descriptors
          runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastfewfilesleft
