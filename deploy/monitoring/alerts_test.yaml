# Run by "promtool test rules": each alert fires on its condition, and a rolling
# restart of a healthy cluster under load fires none. Cases that last for over
# half an hour are in alerts_long_test.yaml.
rule_files: [alerts.yaml]
evaluation_interval: 5s
tests:
  - name: a delayed stop
    interval: 5s
    input_series:
      - {series: 'holdfast_stop_delayed{job="stuck", instance="n3"}', values: '1x30'}
      - {series: 'holdfast_stop_delayed{job="routine", instance="n3"}', values: '0x9 1x8 0x10'}
    alert_rule_test:
      - eval_time: 90s
        alertname: HoldfastStopDelayed
        exp_alerts:
          - exp_labels: {severity: critical, job: stuck, instance: n3}
            exp_annotations:
              summary: Node n3 of stuck delays its stop because the quorum needs it
              description: The cluster loses its quorum when the node's grace period ends.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfaststopdelayed

  - name: a rolling restart
    interval: 5s
    input_series:
      - {series: 'up{job="holdfast", instance="n1"}', values: '1x23 0x3 1x372'}
      - {series: 'holdfast_ready{job="holdfast", instance="n1"}', values: '1x23 stale _x3 0x1 1x370'}
      - {series: 'holdfast_start_time_seconds{job="holdfast", instance="n1"}', values: '100x23 stale _x3 200x372'}
      - {series: 'holdfast_members{job="holdfast", instance="n1", suffrage="voter"}', values: '3x23 stale _x3 3x372'}
      - {series: 'holdfast_members{job="holdfast", instance="n1", suffrage="nonvoter"}', values: '0x23 stale _x3 0x372'}
      - {series: 'holdfast_applied_index{job="holdfast", instance="n1"}', values: '1000+50x23 stale _x3 2340+50x372'}
      - {series: 'holdfast_commit_index{job="holdfast", instance="n1"}', values: '1000+50x23 stale _x3 2400+50x372'}
      - {series: 'holdfast_grants_expired_total{job="holdfast", instance="n1"}', values: '0x23 stale _x3 0x372'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n1", answer="acquired"}', values: '0+200x23 stale _x3 0+200x372'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n1", answer="busy"}', values: '0x23 stale _x3 0x372'}
      - {series: 'process_open_fds{job="holdfast", instance="n1"}', values: '90x400'}
      - {series: 'process_max_fds{job="holdfast", instance="n1"}', values: '65536x400'}
      - {series: 'up{job="holdfast", instance="n2"}', values: '1x47 0x3 1x348'}
      - {series: 'holdfast_ready{job="holdfast", instance="n2"}', values: '1x47 stale _x3 0x1 1x346'}
      - {series: 'holdfast_start_time_seconds{job="holdfast", instance="n2"}', values: '100x47 stale _x3 201x348'}
      - {series: 'holdfast_members{job="holdfast", instance="n2", suffrage="voter"}', values: '3x47 stale _x3 3x348'}
      - {series: 'holdfast_members{job="holdfast", instance="n2", suffrage="nonvoter"}', values: '0x47 stale _x3 0x348'}
      - {series: 'holdfast_applied_index{job="holdfast", instance="n2"}', values: '1000+50x47 stale _x3 3540+50x348'}
      - {series: 'holdfast_commit_index{job="holdfast", instance="n2"}', values: '1000+50x47 stale _x3 3600+50x348'}
      - {series: 'holdfast_grants_expired_total{job="holdfast", instance="n2"}', values: '0x47 stale _x3 0x348'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n2", answer="acquired"}', values: '0+200x47 stale _x3 0+200x348'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n2", answer="busy"}', values: '0x47 stale _x3 0x348'}
      - {series: 'process_open_fds{job="holdfast", instance="n2"}', values: '90x400'}
      - {series: 'process_max_fds{job="holdfast", instance="n2"}', values: '65536x400'}
      - {series: 'up{job="holdfast", instance="n3"}', values: '1x71 0x3 1x324'}
      - {series: 'holdfast_ready{job="holdfast", instance="n3"}', values: '1x71 stale _x3 0x1 1x322'}
      - {series: 'holdfast_start_time_seconds{job="holdfast", instance="n3"}', values: '100x71 stale _x3 202x324'}
      - {series: 'holdfast_members{job="holdfast", instance="n3", suffrage="voter"}', values: '3x71 stale _x3 3x324'}
      - {series: 'holdfast_members{job="holdfast", instance="n3", suffrage="nonvoter"}', values: '0x71 stale _x3 0x324'}
      - {series: 'holdfast_applied_index{job="holdfast", instance="n3"}', values: '1000+50x71 stale _x3 4740+50x324'}
      - {series: 'holdfast_commit_index{job="holdfast", instance="n3"}', values: '1000+50x71 stale _x3 4800+50x324'}
      - {series: 'holdfast_grants_expired_total{job="holdfast", instance="n3"}', values: '0x71 stale _x3 0x324'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n3", answer="acquired"}', values: '0+200x71 stale _x3 0+200x324'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n3", answer="busy"}', values: '0x71 stale _x3 0x324'}
      - {series: 'process_open_fds{job="holdfast", instance="n3"}', values: '90x400'}
      - {series: 'process_max_fds{job="holdfast", instance="n3"}', values: '65536x400'}
      - {series: 'holdfast_leader{job="holdfast", instance="n1"}', values: '1x23 stale _x3 0x43 1x300'}
      - {series: 'holdfast_leader{job="holdfast", instance="n2"}', values: '0x23 1x23 stale _x3 0x300'}
      - {series: 'holdfast_leader{job="holdfast", instance="n3"}', values: '0x47 1x23 stale _x3 0x300'}
      - {series: 'holdfast_epoch{job="holdfast", instance="n1"}', values: '4x23 stale _x3 900x19 1700x23 2600x300'}
      - {series: 'holdfast_epoch{job="holdfast", instance="n2"}', values: '4x23 900x23 stale _x3 1700x19 2600x300'}
    promql_expr_test:
      - {eval_time: 2m5s, expr: 'ALERTS{alertstate="firing"}', exp_samples: []}
      - {eval_time: 4m10s, expr: 'ALERTS{alertstate="firing"}', exp_samples: []}
      - {eval_time: 6m10s, expr: 'ALERTS{alertstate="firing"}', exp_samples: []}
      - {eval_time: 12m, expr: 'ALERTS{alertstate="firing"}', exp_samples: []}
      - {eval_time: 30m, expr: 'ALERTS{alertstate="firing"}', exp_samples: []}

  - name: the leader is lost
    interval: 5s
    input_series:
      - {series: 'holdfast_ready{job="holdfast", instance="n1"}', values: '1x11 0x60'}
      - {series: 'holdfast_ready{job="holdfast", instance="n2"}', values: '1x11 0x60'}
      - {series: 'holdfast_ready{job="holdfast", instance="n3"}', values: '1x11 0x60'}
    alert_rule_test:
      - eval_time: 1m5s
        alertname: HoldfastNoLeader
      - eval_time: 1m20s
        alertname: HoldfastNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: Cluster holdfast has no leader
              description: Locks cannot be acquired, renewed or released. Held locks stay held.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnoleader

  - name: an outage between two scrapes
    interval: 30s
    input_series:
      # n1 restarts once more before the next scrape, and n2 catches up from a snapshot.
      - {series: 'holdfast_last_outage_seconds{job="holdfast", instance="n1"}', values: '0x3 11x32'}
      - {series: 'holdfast_last_outage_timestamp_seconds{job="holdfast", instance="n1"}', values: '0x3 105x32'}
      - {series: 'holdfast_start_time_seconds{job="holdfast", instance="n1"}', values: '0x3 115x32'}
      - {series: 'holdfast_last_outage_seconds{job="holdfast", instance="n2"}', values: '0x36'}
      - {series: 'holdfast_last_outage_timestamp_seconds{job="holdfast", instance="n2"}', values: '0x36'}
      - {series: 'holdfast_start_time_seconds{job="holdfast", instance="n2"}', values: '0x36'}
      # This node restarts, and replays a step of the clock.
      - {series: 'holdfast_last_outage_seconds{job="stepped", instance="n1"}', values: '0x3 20x32'}
      - {series: 'holdfast_last_outage_timestamp_seconds{job="stepped", instance="n1"}', values: '0x3 40x32'}
      - {series: 'holdfast_start_time_seconds{job="stepped", instance="n1"}', values: '0x3 115x32'}
    promql_expr_test:
      - eval_time: 16m
        expr: count(ALERTS{alertname="HoldfastRecentOutage"})
        exp_samples: [{labels: '{}', value: 1}]
    alert_rule_test:
      - eval_time: 90s
        alertname: HoldfastRecentOutage
      - eval_time: 2m
        alertname: HoldfastRecentOutage
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: Cluster holdfast had an outage that may have stopped jobs
              description: Renewals were held up for about 11s. The default lease survives 6.5s.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastrecentoutage
      - eval_time: 17m
        alertname: HoldfastRecentOutage

  - name: all nodes are gone
    interval: 5s
    input_series:
      - {series: 'up{job="holdfast", instance="n1"}', values: '1x11 0x60'}
      - {series: 'up{job="holdfast", instance="n2"}', values: '1x11 0x60'}
      - {series: 'holdfast_ready{job="holdfast", instance="n1"}', values: '1x11 stale'}
      - {series: 'holdfast_ready{job="holdfast", instance="n2"}', values: '1x11 stale'}
    alert_rule_test:
      - eval_time: 1m20s
        alertname: HoldfastNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: Cluster holdfast has no leader
              description: Locks cannot be acquired, renewed or released. Held locks stay held.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnoleader

  - name: only Prometheus does not reach the leader
    interval: 5s
    input_series:
      - {series: 'up{job="holdfast", instance="n1"}', values: '1x11 0x60'}
      - {series: 'up{job="holdfast", instance="n2"}', values: '1x71'}
      - {series: 'up{job="holdfast", instance="n3"}', values: '1x71'}
      - {series: 'holdfast_leader{job="holdfast", instance="n1"}', values: '1x11 stale'}
      - {series: 'holdfast_leader{job="holdfast", instance="n2"}', values: '0x71'}
      - {series: 'holdfast_leader{job="holdfast", instance="n3"}', values: '0x71'}
      - {series: 'holdfast_ready{job="holdfast", instance="n1"}', values: '1x11 stale'}
      - {series: 'holdfast_ready{job="holdfast", instance="n2"}', values: '1x71'}
      - {series: 'holdfast_ready{job="holdfast", instance="n3"}', values: '1x71'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastNoLeader

  - name: no node has an address
    interval: 5s
    input_series:
      - {series: 'up{job="holdfast", instance="n1"}', values: '1x11 stale'}
      - {series: 'up{job="other", instance="n1"}', values: '1x60'}
    alert_rule_test:
      - eval_time: 1m30s
        alertname: HoldfastNotWatched
      - eval_time: 2m5s
        alertname: HoldfastNotWatched
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Prometheus has no holdfast targets
              description: "No node is running, or the scrape configuration is wrong. The state of the cluster is unknown."
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnotwatched
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: Prometheus has no holdfast targets in job holdfast
              description: "No node is running, or the scrape configuration is wrong. The state of the cluster is unknown."
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnotwatched

  - name: one of two clusters loses its targets
    interval: 1m
    input_series:
      - {series: 'up{job="holdfast", instance="n1"}', values: '1x5'}
      - {series: 'up{job="holdfast-gone", instance="n1"}', values: '1 1 stale'}
      - {series: 'up{job="holdfast-gone", instance="n2"}', values: '1 1 stale'}
      - {series: 'up{job="holdfast-down-then-gone", instance="n1"}', values: '0 0 stale'}
      - {series: 'up{job="holdfast-back", instance="n1"}', values: '1 1 stale _ 1'}
      - {series: 'up{job="other", instance="n1"}', values: '1 1 stale'}
    alert_rule_test:
      - eval_time: 2m55s
        alertname: HoldfastNotWatched
      - eval_time: 3m
        alertname: HoldfastNotWatched
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast-gone}
            exp_annotations:
              summary: Prometheus has no holdfast targets in job holdfast-gone
              description: "No node is running, or the scrape configuration is wrong. The state of the cluster is unknown."
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnotwatched
          - exp_labels: {severity: critical, job: holdfast-down-then-gone}
            exp_annotations:
              summary: Prometheus has no holdfast targets in job holdfast-down-then-gone
              description: "No node is running, or the scrape configuration is wrong. The state of the cluster is unknown."
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnotwatched
          - exp_labels: {severity: critical, job: holdfast-back}
            exp_annotations:
              summary: Prometheus has no holdfast targets in job holdfast-back
              description: "No node is running, or the scrape configuration is wrong. The state of the cluster is unknown."
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnotwatched
      - eval_time: 4m
        alertname: HoldfastNotWatched
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast-gone}
            exp_annotations:
              summary: Prometheus has no holdfast targets in job holdfast-gone
              description: "No node is running, or the scrape configuration is wrong. The state of the cluster is unknown."
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnotwatched
          - exp_labels: {severity: critical, job: holdfast-down-then-gone}
            exp_annotations:
              summary: Prometheus has no holdfast targets in job holdfast-down-then-gone
              description: "No node is running, or the scrape configuration is wrong. The state of the cluster is unknown."
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnotwatched

  - name: clusters that are still watched
    interval: 5s
    input_series:
      - {series: 'up{job="holdfast-down", instance="n1"}', values: '1x11 0x48'}
      - {series: 'up{job="holdfast-gap", instance="n1"}', values: '1x11 stale _x5 1x42'}
      - {series: 'up{job="holdfast-replaced", instance="old"}', values: '1x11 stale'}
      - {series: 'up{job="holdfast-replaced", instance="new"}', values: '_x18 1x42'}
      - {series: 'up{job="holdfast-shrunk", instance="n1"}', values: '1x60'}
      - {series: 'up{job="holdfast-shrunk", instance="n2"}', values: '1x11 stale'}
      # While Prometheus restarts, it writes neither samples nor stale markers.
      - {series: 'up{job="holdfast-restart", instance="n1"}', values: '1x11 _x24 1x24'}
    promql_expr_test:
      - {eval_time: 5m, expr: 'max_over_time(ALERTS{alertname="HoldfastNotWatched", alertstate="firing"}[5m])', exp_samples: []}

  - name: one pod of five has no address
    interval: 5s
    input_series:
      - {series: 'holdfast_ready{job="holdfast", instance="n1"}', values: '1x100'}
      - {series: 'holdfast_ready{job="holdfast", instance="n2"}', values: '1x100'}
      - {series: 'holdfast_ready{job="holdfast", instance="n3"}', values: '1x100'}
      - {series: 'holdfast_ready{job="holdfast", instance="n4"}', values: '1x100'}
      - {series: 'holdfast_ready{job="holdfast", instance="n5"}', values: '1x11 stale'}
      - {series: 'holdfast_members{job="holdfast", instance="n1", suffrage="voter"}', values: '5x100'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastNodeMissing
      - eval_time: 7m
        alertname: HoldfastNoSpareNode
      - eval_time: 7m
        alertname: HoldfastNodeMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: Cluster holdfast has members that are not ready
              description: Only 4 nodes are ready, fewer than the number of voters.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnodemissing

  - name: two of five were removed, and one of them still runs
    interval: 5s
    input_series:
      - {series: 'holdfast_ready{job="holdfast", instance="n1"}', values: '1x100'}
      - {series: 'holdfast_ready{job="holdfast", instance="n2"}', values: '1x100'}
      - {series: 'holdfast_ready{job="holdfast", instance="n3"}', values: '1x100'}
      - {series: 'holdfast_ready{job="holdfast", instance="n5"}', values: '0x100'}
      - {series: 'holdfast_members{job="holdfast", instance="n1", suffrage="voter"}', values: '3x100'}
      - {series: 'holdfast_members{job="holdfast", instance="n2", suffrage="voter"}', values: '3x100'}
      - {series: 'holdfast_members{job="holdfast", instance="n3", suffrage="voter"}', values: '3x100'}
      - {series: 'holdfast_members{job="holdfast", instance="n5", suffrage="voter"}', values: '4x100'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastNoSpareNode
      - eval_time: 8m
        alertname: HoldfastNodeMissing

  - name: all nodes are ready, but the followers lose their link
    interval: 1m
    input_series:
      - {series: 'holdfast_ready{job="holdfast", instance="n1"}', values: '1x20'}
      - {series: 'holdfast_ready{job="holdfast", instance="n2"}', values: '1x20'}
      - {series: 'holdfast_ready{job="holdfast", instance="n3"}', values: '1x20'}
      - {series: 'holdfast_members{job="holdfast", instance="n1", suffrage="voter"}', values: '3x20'}
      - {series: 'holdfast_members{job="holdfast", instance="n2", suffrage="voter"}', values: '3x20'}
      - {series: 'holdfast_members{job="holdfast", instance="n3", suffrage="voter"}', values: '3x20'}
      - {series: 'holdfast_failures_tolerated{job="holdfast", instance="n1"}', values: '1x9 0x10'}
      - {series: 'holdfast_failures_tolerated{job="holdfast", instance="n2"}', values: '1x9 0x10'}
      - {series: 'holdfast_failures_tolerated{job="holdfast", instance="n3"}', values: '1x9 0x10'}
    alert_rule_test:
      - eval_time: 14m
        alertname: HoldfastNoSpareNode
      - eval_time: 16m
        alertname: HoldfastNoSpareNode
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: Cluster holdfast loses its quorum if one more node fails
              description: 3 nodes are ready, and too few of them could take over.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnosparenode

  - name: one node of three is gone
    interval: 5s
    input_series:
      - {series: 'up{job="holdfast", instance="n1"}', values: '1x100'}
      - {series: 'up{job="holdfast", instance="n2"}', values: '1x100'}
      - {series: 'up{job="holdfast", instance="n3"}', values: '1x11 0x88'}
      - {series: 'holdfast_ready{job="holdfast", instance="n1"}', values: '1x100'}
      - {series: 'holdfast_ready{job="holdfast", instance="n2"}', values: '1x100'}
      - {series: 'holdfast_ready{job="holdfast", instance="n3"}', values: '1x11 stale'}
      - {series: 'holdfast_members{job="holdfast", instance="n1", suffrage="voter"}', values: '3x100'}
      - {series: 'holdfast_members{job="holdfast", instance="n2", suffrage="voter"}', values: '3x100'}
      - {series: 'holdfast_members{job="holdfast", instance="n3", suffrage="voter"}', values: '3x11 stale'}
    alert_rule_test:
      - eval_time: 1m30s
        alertname: HoldfastNodeDown
      - eval_time: 2m5s
        alertname: HoldfastNodeDown
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: n3}
            exp_annotations:
              summary: Node n3 of holdfast cannot be scraped
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnodedown
      - eval_time: 5m
        alertname: HoldfastNoSpareNode
      - eval_time: 8m
        alertname: HoldfastNoSpareNode
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: Cluster holdfast loses its quorum if one more node fails
              description: 2 nodes are ready, and too few of them could take over.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnosparenode

  - name: a cluster of one has no spare node by choice
    interval: 5s
    input_series:
      - {series: 'holdfast_ready{job="holdfast", instance="n1"}', values: '1x200'}
      - {series: 'holdfast_members{job="holdfast", instance="n1", suffrage="voter"}', values: '1x200'}
    alert_rule_test:
      - eval_time: 10m
        alertname: HoldfastNoSpareNode

  - name: a node is cut off from the others
    interval: 5s
    input_series:
      - {series: 'holdfast_ready{job="holdfast", instance="n1"}', values: '1x60'}
      - {series: 'holdfast_ready{job="holdfast", instance="n2"}', values: '1x60'}
      - {series: 'holdfast_ready{job="holdfast", instance="n3"}', values: '1x11 0x48'}
    alert_rule_test:
      - eval_time: 1m30s
        alertname: HoldfastNodeNotReady
      - eval_time: 2m5s
        alertname: HoldfastNodeNotReady
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: n3}
            exp_annotations:
              summary: Node n3 of holdfast is running but not ready
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnodenotready

  - name: a node keeps restarting
    interval: 5s
    input_series:
      - {series: 'holdfast_start_time_seconds{job="holdfast", instance="n1"}', values: '5x100'}
      - {series: 'holdfast_start_time_seconds{job="holdfast", instance="n2"}', values: '5x100'}
      - {series: 'holdfast_start_time_seconds{job="holdfast", instance="n3"}', values: '5x11 65x11 125x11 185x60'}
    alert_rule_test:
      - eval_time: 2m30s
        alertname: HoldfastNodeRestarts
      - eval_time: 4m
        alertname: HoldfastNodeRestarts
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: n3}
            exp_annotations:
              summary: Node n3 of holdfast keeps restarting
              description: It restarted 3 times in 15 minutes.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnoderestarts

  - name: the leader keeps changing
    interval: 5s
    input_series:
      - {series: 'holdfast_epoch{job="holdfast", instance="n1"}', values: '4+100x6 604x100'}
      - {series: 'holdfast_epoch{job="holdfast", instance="n2"}', values: '4+100x6 604x100'}
      - {series: 'holdfast_epoch{job="holdfast", instance="n3"}', values: '4+100x6 604x100'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastLeaderUnsteady
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: The leader of holdfast keeps changing
              description: It changed 6 times in 15 minutes. Each change pauses all clients.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastleaderunsteady

  - name: a node stays behind
    interval: 5s
    input_series:
      - {series: 'holdfast_commit_index{job="holdfast", instance="n1"}', values: '10000+500x100'}
      - {series: 'holdfast_commit_index{job="holdfast", instance="n2"}', values: '10000+500x100'}
      - {series: 'holdfast_commit_index{job="holdfast", instance="n3"}', values: '10000+500x100'}
      - {series: 'holdfast_applied_index{job="holdfast", instance="n1"}', values: '10000+500x100'}
      - {series: 'holdfast_applied_index{job="holdfast", instance="n2"}', values: '10000+500x100'}
      - {series: 'holdfast_applied_index{job="holdfast", instance="n3"}', values: '10000x100'}
    alert_rule_test:
      - eval_time: 2m
        alertname: HoldfastNodeLags
      - eval_time: 3m10s
        alertname: HoldfastNodeLags
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: n3}
            exp_annotations:
              summary: Node n3 of holdfast lags behind the log
              description: It has not applied 18000 log entries that were committed 10 seconds ago.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastnodelags

  - name: a busy cluster, whose nodes are scraped one after the other
    interval: 5s
    input_series:
      - {series: 'holdfast_commit_index{job="holdfast", instance="n1"}', values: '20000+10000x100'}
      - {series: 'holdfast_applied_index{job="holdfast", instance="n1"}', values: '20000+10000x100'}
      - {series: 'holdfast_applied_index{job="holdfast", instance="n2"}', values: '10000+10000x100'}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastNodeLags

  - name: a non-voter is not promoted
    interval: 5s
    input_series:
      - {series: 'holdfast_members{job="holdfast", instance="n1", suffrage="nonvoter"}', values: '1x200'}
      - {series: 'holdfast_members{job="holdfast", instance="n2", suffrage="nonvoter"}', values: '1x200'}
      - {series: 'holdfast_members{job="holdfast", instance="n3", suffrage="nonvoter"}', values: '1x200'}
    alert_rule_test:
      - eval_time: 14m
        alertname: HoldfastMemberWithoutVote
      - eval_time: 15m5s
        alertname: HoldfastMemberWithoutVote
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: A member of holdfast has been a non-voter for 15 minutes
              description: A non-voter does not count toward the quorum.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastmemberwithoutvote

  - name: the disks are slow
    interval: 5s
    input_series:
      - {series: 'holdfast_log_commit_seconds_total{job="holdfast", instance="n1"}', values: '0+8x200'}
      - {series: 'holdfast_log_entries_total{job="holdfast", instance="n1"}', values: '0+100x200'}
      - {series: 'holdfast_log_commit_seconds_total{job="holdfast", instance="n2"}', values: '0x200'}
      - {series: 'holdfast_log_entries_total{job="holdfast", instance="n2"}', values: '0x200'}
    alert_rule_test:
      - eval_time: 4m
        alertname: HoldfastSlowCommits
      - eval_time: 10m
        alertname: HoldfastSlowCommits
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: Cluster holdfast has high commit latency
              description: 80ms per log entry on average. Every grant waits for at least one commit.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastslowcommits

  - name: one disk of the cluster has a slow tail
    interval: 5s
    input_series:
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="n1", write="log", le="0.1"}', values: '0+100x200'}
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="n1", write="log", le="0.25"}', values: '0+100x200'}
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="n1", write="log", le="+Inf"}', values: '0+100x200'}
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="n2", write="log", le="0.1"}', values: '0+97x200'}
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="n2", write="log", le="0.25"}', values: '0+100x200'}
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="n2", write="log", le="+Inf"}', values: '0+100x200'}
    alert_rule_test:
      - eval_time: 9m
        alertname: HoldfastSlowFsync
      - eval_time: 15m
        alertname: HoldfastSlowFsync
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: n2}
            exp_annotations:
              summary: Node n2 of holdfast has a slow disk
              description: The p99 fsync latency is 200ms. Elections start to time out at about 200ms.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastslowfsync

  - name: three commits and grants in a hundred stall
    interval: 5s
    input_series:
      - {series: 'holdfast_commit_duration_seconds_bucket{job="holdfast", instance="n1", le="0.25"}', values: '0+97x200'}
      - {series: 'holdfast_commit_duration_seconds_bucket{job="holdfast", instance="n1", le="0.5"}', values: '0+100x200'}
      - {series: 'holdfast_commit_duration_seconds_bucket{job="holdfast", instance="n1", le="+Inf"}', values: '0+100x200'}
      - {series: 'holdfast_commit_duration_seconds_bucket{job="holdfast", instance="n2", le="0.25"}', values: '0x200'}
      - {series: 'holdfast_commit_duration_seconds_bucket{job="holdfast", instance="n2", le="0.5"}', values: '0x200'}
      - {series: 'holdfast_commit_duration_seconds_bucket{job="holdfast", instance="n2", le="+Inf"}', values: '0x200'}
      - {series: 'holdfast_grant_duration_seconds_bucket{job="holdfast", instance="n1", le="0.5"}', values: '0+97x200'}
      - {series: 'holdfast_grant_duration_seconds_bucket{job="holdfast", instance="n1", le="1"}', values: '0+100x200'}
      - {series: 'holdfast_grant_duration_seconds_bucket{job="holdfast", instance="n1", le="+Inf"}', values: '0+100x200'}
    alert_rule_test:
      - eval_time: 9m
        alertname: HoldfastCommitStalls
      - eval_time: 15m
        alertname: HoldfastCommitStalls
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: Some commits of holdfast stall
              description: The p99 commit latency is 416.7ms.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastcommitstalls
      - eval_time: 9m
        alertname: HoldfastSlowGrants
      - eval_time: 15m
        alertname: HoldfastSlowGrants
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: Cluster holdfast is slow to grant free locks
              description: The p99 time to grant is 833.3ms, not counting time queued behind a holder.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastslowgrants

  - name: lock contention and a single slow vote fire no alert
    interval: 5s
    input_series:
      - {series: 'holdfast_grant_duration_seconds_bucket{job="holdfast", instance="n1", le="0.5"}', values: '0+100x200'}
      - {series: 'holdfast_grant_duration_seconds_bucket{job="holdfast", instance="n1", le="1"}', values: '0+100x200'}
      - {series: 'holdfast_grant_duration_seconds_bucket{job="holdfast", instance="n1", le="+Inf"}', values: '0+100x200'}
      - {series: 'holdfast_grant_queue_duration_seconds_bucket{job="holdfast", instance="n1", le="30"}', values: '0x200'}
      - {series: 'holdfast_grant_queue_duration_seconds_bucket{job="holdfast", instance="n1", le="60"}', values: '0+100x200'}
      - {series: 'holdfast_grant_queue_duration_seconds_bucket{job="holdfast", instance="n1", le="+Inf"}', values: '0+100x200'}
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="n1", write="vote", le="0.1"}', values: '0x200'}
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="n1", write="vote", le="0.25"}', values: '0x11 1x188'}
      - {series: 'holdfast_fsync_duration_seconds_bucket{job="holdfast", instance="n1", write="vote", le="+Inf"}', values: '0x11 1x188'}
    promql_expr_test:
      - {eval_time: 5m, expr: 'ALERTS{alertstate="firing", alertname!="HoldfastNotWatched"}', exp_samples: []}
      - {eval_time: 10m, expr: 'ALERTS{alertstate="firing", alertname!="HoldfastNotWatched"}', exp_samples: []}
      - {eval_time: 15m, expr: 'ALERTS{alertstate="firing", alertname!="HoldfastNotWatched"}', exp_samples: []}

  - name: a grant pause is no limit, and hides none
    interval: 1m
    input_series:
      - {series: 'holdfast_grant_pause_remaining_seconds{job="holdfast", instance="n1"}', values: '480-60x8 0'}
      - {series: 'holdfast_grant_pause_remaining_seconds{job="holdfast", instance="n2"}', values: '0x9'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n1", answer="busy"}', values: '0+600x8 4800'}
      - {series: 'holdfast_busy_total{job="holdfast", instance="n1", limit="no-grants-until"}', values: '0+600x8 4800'}
      - {series: 'holdfast_busy_total{job="holdfast", instance="n1", limit="max-waiters"}', values: '0x9'}
      - {series: 'holdfast_answers_total{job="holdfast-full", instance="n1", answer="busy"}', values: '0+720x9'}
      - {series: 'holdfast_busy_total{job="holdfast-full", instance="n1", limit="no-grants-until"}', values: '0+600x9'}
      - {series: 'holdfast_busy_total{job="holdfast-full", instance="n1", limit="max-waiters"}', values: '0+120x9'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastGrantsPaused
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: Cluster holdfast is set to grant no new locks
              description: The pause ends in 7m 0s. Renewals and releases go on.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastgrantspaused
      - {eval_time: 9m, alertname: HoldfastGrantsPaused, exp_alerts: []}
      - eval_time: 9m
        alertname: HoldfastBusy
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast-full}
            exp_annotations:
              summary: Cluster holdfast-full rejects acquires because a limit is reached
              description: 2 acquires per second get a Busy reply.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastbusy

  - name: limits are reached
    interval: 5s
    input_series:
      - {series: 'holdfast_answers_total{job="holdfast", instance="n1", answer="busy"}', values: '0+10x100'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n2", answer="busy"}', values: '0x100'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n3", answer="busy"}', values: '0x100'}
      - {series: 'holdfast_sessions_turned_away_total{job="holdfast", instance="n1"}', values: '0+5x100'}
      - {series: 'holdfast_sessions_turned_away_total{job="holdfast", instance="n2"}', values: '0x100'}
      - {series: 'holdfast_sessions_turned_away_total{job="holdfast", instance="n3"}', values: '0x100'}
    alert_rule_test:
      - eval_time: 7m
        alertname: HoldfastBusy
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: Cluster holdfast rejects acquires because a limit is reached
              description: 2 acquires per second get a Busy reply.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastbusy
      - eval_time: 7m
        alertname: HoldfastConnectionsTurnedAway
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: n1}
            exp_annotations:
              summary: Node n1 of holdfast rejects new connections
              description: It has reached --max-sessions or --max-sessions-per-address.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastconnectionsturnedaway

  - name: request outcomes are unknown
    interval: 5s
    input_series:
      - {series: 'holdfast_answers_total{job="holdfast", instance="n1", answer="unknown"}', values: '0+1x200'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n2", answer="unknown"}', values: '0x200'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n3", answer="unknown"}', values: '0x200'}
    alert_rule_test:
      - eval_time: 9m
        alertname: HoldfastFateUnknown
      - eval_time: 12m
        alertname: HoldfastFateUnknown
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: Clients of holdfast keep getting unknown request outcomes
              description: A failover causes a few unknown outcomes, but these have continued for 10 minutes.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastfateunknown

  - name: holders die with their locks
    interval: 5s
    input_series:
      - {series: 'holdfast_grants_expired_total{job="holdfast", instance="n1"}', values: '0+1x200'}
      - {series: 'holdfast_grants_expired_total{job="holdfast", instance="n2"}', values: '0x200'}
      - {series: 'holdfast_grants_expired_total{job="holdfast", instance="n3"}', values: '0x200'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n1", answer="acquired"}', values: '0+10x200'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n2", answer="acquired"}', values: '0x200'}
      - {series: 'holdfast_answers_total{job="holdfast", instance="n3", answer="acquired"}', values: '0x200'}
    alert_rule_test:
      - eval_time: 15m
        alertname: HoldfastLeasesRunOut
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast}
            exp_annotations:
              summary: Many locks of holdfast expire instead of being released
              description: 180 leases expired in 15 minutes, more than 5% of all grants.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastleasesrunout

  - name: n1 cannot dial a peer for half a minute, and n2 cannot dial two for longer
    interval: 30s
    input_series:
      - {series: 'holdfast_peers_undialable{job="holdfast", instance="n1"}', values: '0x3 1 0x10'}
      - {series: 'holdfast_peers_undialable{job="holdfast", instance="n2"}', values: '0 2x6 0x7'}
    alert_rule_test:
      - eval_time: 2m
        alertname: HoldfastPeerUndialable
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: n2}
            exp_annotations:
              summary: Node n2 of holdfast cannot dial 2 of its running peers
              description: The next leader change may fail. "holdfast status" names the links and the cause.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastpeerundialable
      - eval_time: 5m
        alertname: HoldfastPeerUndialable
        exp_alerts: []

  - name: the tables of n1 and n2 differ, until one is replaced
    interval: 1m
    input_series:
      - {series: 'holdfast_replicas_differ{job="holdfast", instance="n1"}', values: '0 1x4 0x4'}
      - {series: 'holdfast_replicas_differ{job="holdfast", instance="n2"}', values: '0 1x4 0x4'}
      - {series: 'holdfast_replicas_differ{job="holdfast", instance="n3"}', values: '0x10'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastReplicasDiffer
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast}
            exp_annotations:
              summary: The nodes of holdfast have different lock tables
              description: A held key can be granted again. Restart no node and transfer no leadership before you have read the runbook.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastreplicasdiffer
      - {eval_time: 8m, alertname: HoldfastReplicasDiffer, exp_alerts: []}

  - name: the files of n2 are moved away, and back
    interval: 1m
    input_series:
      - {series: 'holdfast_files_missing{job="holdfast", instance="n1"}', values: '0x10'}
      - {series: 'holdfast_files_missing{job="holdfast", instance="n2"}', values: '0 1x4 0x4'}
    alert_rule_test:
      - eval_time: 1m
        alertname: HoldfastFilesMissing
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: n2}
            exp_annotations:
              summary: Node n2 of holdfast has lost its data files
              description: Do not restart any node. Run "holdfast snapshot save FILE" first.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastfilesmissing
      - eval_time: 8m
        alertname: HoldfastFilesMissing
        exp_alerts: []

  - name: disks fill up
    interval: 5s
    input_series:
      - {series: 'kubelet_volume_stats_available_bytes{job="kubelet", namespace="holdfast", persistentvolumeclaim="data-holdfast-0"}', values: '15x100'}
      - {series: 'kubelet_volume_stats_capacity_bytes{job="kubelet", namespace="holdfast", persistentvolumeclaim="data-holdfast-0"}', values: '100x100'}
      - {series: 'kubelet_volume_stats_available_bytes{job="kubelet", namespace="holdfast", persistentvolumeclaim="data-holdfast-1"}', values: '60x100'}
      - {series: 'kubelet_volume_stats_capacity_bytes{job="kubelet", namespace="holdfast", persistentvolumeclaim="data-holdfast-1"}', values: '100x100'}
      - {series: 'kubelet_volume_stats_available_bytes{job="kubelet", namespace="shop", persistentvolumeclaim="photos"}', values: '1x100'}
      - {series: 'kubelet_volume_stats_capacity_bytes{job="kubelet", namespace="shop", persistentvolumeclaim="photos"}', values: '100x100'}
      - {series: 'node_filesystem_avail_bytes{job="node", instance="m1", mountpoint="/var/lib/holdfast"}', values: '10x100'}
      - {series: 'node_filesystem_size_bytes{job="node", instance="m1", mountpoint="/var/lib/holdfast"}', values: '100x100'}
    alert_rule_test:
      - eval_time: 2m
        alertname: HoldfastDiskFull
        exp_alerts:
          - exp_labels: {severity: critical, job: kubelet, namespace: holdfast, persistentvolumeclaim: data-holdfast-0}
            exp_annotations:
              summary: The disk of a holdfast node is almost full, data-holdfast-0
              description: 15% is free. A node exits when its disk is full.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastdiskfull
          - exp_labels: {severity: critical, job: node, instance: m1, mountpoint: /var/lib/holdfast}
            exp_annotations:
              summary: The disk of a holdfast node is almost full, m1
              description: 10% is free. A node exits when its disk is full.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastdiskfull

  - name: a node finds its disk nearly out of inodes
    interval: 5s
    input_series:
      - {series: 'holdfast_disk_low{job="holdfast", instance="n1", resource="bytes"}', values: '0x100'}
      - {series: 'holdfast_disk_low{job="holdfast", instance="n1", resource="inodes"}', values: '1x30 0x70'}
    alert_rule_test:
      - eval_time: 2m
        alertname: HoldfastDiskLow
        exp_alerts:
          - exp_labels: {severity: critical, job: holdfast, instance: n1, resource: inodes}
            exp_annotations:
              summary: The disk of n1 is nearly out of inodes
              description: A node exits when its disk has no room for the next log segment.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastdisklow
      - eval_time: 4m
        alertname: HoldfastDiskLow

  - name: file descriptors run out
    interval: 5s
    input_series:
      - {series: 'process_open_fds{job="holdfast", instance="n1"}', values: '900x100'}
      - {series: 'process_open_fds{job="holdfast", instance="n2"}', values: '10x100'}
      - {series: 'process_open_fds{job="holdfast", instance="n3"}', values: '10x100'}
      - {series: 'process_max_fds{job="holdfast", instance="n1"}', values: '1024x100'}
      - {series: 'process_max_fds{job="holdfast", instance="n2"}', values: '1024x100'}
      - {series: 'process_max_fds{job="holdfast", instance="n3"}', values: '1024x100'}
    alert_rule_test:
      - eval_time: 6m
        alertname: HoldfastFewFilesLeft
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: n1}
            exp_annotations:
              summary: Node n1 of holdfast is about to run out of file descriptors
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastfewfilesleft

  - name: settings differ for longer than a rollout takes
    interval: 1m
    input_series:
      - {series: 'holdfast_settings_differing{job="lasting", instance="n1"}', values: '1x10'}
      - {series: 'holdfast_settings_differing{job="lasting", instance="n2"}', values: '1x10'}
      - {series: 'holdfast_settings_differing{job="rollout", instance="n1"}', values: '0x4 1x3 0x2'}
    alert_rule_test:
      - eval_time: 8m
        alertname: HoldfastSettingsDiffer
        exp_alerts:
          - exp_labels: {severity: warning, job: lasting}
            exp_annotations:
              summary: The nodes of lasting have different access rules or settings
              description: Clients can lose access and locks at the next leader change. "holdfast status" names the nodes.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastsettingsdiffer

  - name: a lock is held too long
    interval: 15s
    input_series:
      # Only n2 knows the start, and an election interrupts its series.
      - {series: 'holdfast_prefix_oldest_age_seconds{job="hung", instance="n1", prefix="cron/"}', values: '0+15x38 stale'}
      - {series: 'holdfast_prefix_oldest_age_exact{job="hung", instance="n1", prefix="cron/"}', values: '0x38 stale'}
      - {series: 'holdfast_prefix_max_age_seconds{job="hung", instance="n1", prefix="cron/"}', values: '1200x38 stale'}
      - {series: 'holdfast_start_time_seconds{job="hung", instance="n1"}', values: '0x100'}
      - {series: 'holdfast_prefix_oldest_age_seconds{job="hung", instance="n2", prefix="cron/"}', values: '900+15x38 stale'}
      - {series: 'holdfast_prefix_oldest_age_exact{job="hung", instance="n2", prefix="cron/"}', values: '1x38 stale'}
      - {series: 'holdfast_prefix_max_age_seconds{job="hung", instance="n2", prefix="cron/"}', values: '1200x38 stale'}
      - {series: 'holdfast_start_time_seconds{job="hung", instance="n2"}', values: '0x100'}
      # All nodes have restarted without a history.
      - {series: 'holdfast_prefix_oldest_age_seconds{job="restarted", instance="n1", prefix="cron/"}', values: '0+15x100'}
      - {series: 'holdfast_prefix_oldest_age_exact{job="restarted", instance="n1", prefix="cron/"}', values: '0x100'}
      - {series: 'holdfast_prefix_max_age_seconds{job="restarted", instance="n1", prefix="cron/"}', values: '1200x100'}
      - {series: 'holdfast_start_time_seconds{job="restarted", instance="n1"}', values: '0x100'}
      # These never alert.
      - {series: 'holdfast_prefix_oldest_age_seconds{job="granted later", prefix="cron/"}', values: '0+15x100'}
      - {series: 'holdfast_prefix_oldest_age_exact{job="granted later", prefix="cron/"}', values: '0x100'}
      - {series: 'holdfast_prefix_max_age_seconds{job="granted later", prefix="cron/"}', values: '3600x100'}
      - {series: 'holdfast_start_time_seconds{job="granted later"}', values: '-600x100'}
      - {series: 'holdfast_prefix_oldest_age_seconds{job="short", instance="n1", prefix="cron/"}', values: '400x100'}
      - {series: 'holdfast_prefix_oldest_age_exact{job="short", instance="n1", prefix="cron/"}', values: '1x100'}
      - {series: 'holdfast_prefix_max_age_seconds{job="short", instance="n1", prefix="cron/"}', values: '1200x100'}
      - {series: 'holdfast_start_time_seconds{job="short", instance="n1"}', values: '0x100'}
      - {series: 'holdfast_prefix_oldest_age_seconds{job="unlimited", instance="n1", prefix="cron/"}', values: '9000+15x100'}
      - {series: 'holdfast_prefix_oldest_age_exact{job="unlimited", instance="n1", prefix="cron/"}', values: '0x100'}
      - {series: 'holdfast_prefix_max_age_seconds{job="unlimited", instance="n1", prefix="cron/"}', values: '0x100'}
      - {series: 'holdfast_start_time_seconds{job="unlimited", instance="n1"}', values: '0x100'}
    alert_rule_test:
      - eval_time: 4m
        alertname: HoldfastHeldTooLong
      - eval_time: 10m
        alertname: HoldfastHeldTooLong
        exp_alerts:
          - exp_labels: {severity: warning, job: hung, prefix: cron/}
            exp_annotations:
              summary: A lock under "cron/" in hung is held too long
              description: It has been held for at least 24m 30s. Its job may hang.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastheldtoolong
      - eval_time: 21m
        alertname: HoldfastHeldTooLong
        exp_alerts:
          - exp_labels: {severity: warning, job: restarted, prefix: cron/}
            exp_annotations:
              summary: A lock under "cron/" in restarted is held too long
              description: It has been held for at least 21m 0s. Its job may hang.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastheldtoolong
      - eval_time: 4m
        alertname: HoldfastHoldAgeUnknown
      - eval_time: 8m
        alertname: HoldfastHoldAgeUnknown
        exp_alerts:
          - exp_labels: {severity: warning, job: restarted, prefix: cron/}
            exp_annotations:
              summary: No node of restarted knows the age of a lock under "cron/"
              description: HoldfastHeldTooLong may fire late for it.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastholdageunknown
      - eval_time: 21m
        alertname: HoldfastHoldAgeUnknown
