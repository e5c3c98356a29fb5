# The cases of alerts_test.yaml that last for over half an hour, and have one sample a minute.
# promtool evaluates every rule at each interval, so these would take most of its time at 5s.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a slow leader has handed over
    interval: 1m
    input_series:
      - {series: 'holdfast_leader_handovers_total{job="holdfast", instance="n1"}', values: '0x2 1x40'}
      - {series: 'holdfast_leader_handovers_total{job="holdfast", instance="n2"}', values: '0x43'}
    alert_rule_test:
      - eval_time: 4m
        alertname: HoldfastSlowLeader
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: n1}
            exp_annotations:
              summary: Node n1 of holdfast was too slow to lead
              description: It handed over to a faster node. Check its disk, CPU and network before another node fails.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastslowleader
      - {eval_time: 40m, alertname: HoldfastSlowLeader, exp_alerts: []}

  - name: a certificate is about to expire and a reload fails
    interval: 1m
    input_series:
      - {series: 'holdfast_certificate_expiry_timestamp_seconds{job="holdfast", instance="n1", port="peer"}', values: '90000x100'}
      - {series: 'holdfast_certificate_expiry_timestamp_seconds{job="holdfast", instance="n2", port="peer"}', values: '900000x100'}
      - {series: 'holdfast_security_files_stale{job="holdfast", instance="n1"}', values: '1x100'}
      - {series: 'holdfast_security_files_stale{job="holdfast", instance="n2"}', values: '0x100'}
    alert_rule_test:
      - eval_time: 1h
        alertname: HoldfastCertificateEnds
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: n1, port: peer}
            exp_annotations:
              summary: A certificate of node n1 of holdfast expires soon
              description: The peer port's certificate expires in 1d 0h 0m 0s.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastcertificateends
      - eval_time: 10m
        alertname: HoldfastSecurityFilesStale
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: n1}
            exp_annotations:
              summary: Node n1 of holdfast failed to reload a certificate or the access file
              description: It still uses the previous version. See its log for the cause.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastsecurityfilesstale

  - name: n1 renews its short-lived certificate on schedule, but n2 and a client do not
    interval: 1m
    input_series:
      - {series: 'holdfast_certificate_expiry_timestamp_seconds{job="holdfast", instance="n1", port="peer"}', values: '90000x100'}
      - {series: 'holdfast_certificate_expiry_timestamp_seconds{job="holdfast", instance="n2", port="peer"}', values: '90000x100'}
      - {series: 'holdfast_certificate_renewal_due{job="holdfast", instance="n1", kind="node", name="n1"}', values: '0x100'}
      - {series: 'holdfast_certificate_renewal_due{job="holdfast", instance="n2", kind="node", name="n2"}', values: '1x100'}
      - {series: 'holdfast_certificate_renewal_due{job="holdfast", instance="n2", kind="ca", name="root"}', values: '0x100'}
      - {series: 'holdfast_certificate_renewal_due{job="holdfast", instance="n1", kind="client", name="billing"}', values: '1x100'}
      - {series: 'holdfast_certificate_renewal_due{job="holdfast", instance="n2", kind="client", name="billing"}', values: '1x100'}
    alert_rule_test:
      - eval_time: 10m
        alertname: HoldfastCertificateNotRenewed
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, kind: node, name: n2}
            exp_annotations:
              summary: The node certificate n2 of holdfast is due for renewal
              description: New connections fail once it has expired. "holdfast status" says when that is.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastcertificatenotrenewed
          - exp_labels: {severity: warning, job: holdfast, kind: client, name: billing}
            exp_annotations:
              summary: The client certificate billing of holdfast is due for renewal
              description: New connections fail once it has expired. "holdfast status" says when that is.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastcertificatenotrenewed
      - eval_time: 1h
        alertname: HoldfastCertificateEnds
        exp_alerts:
          - exp_labels: {severity: warning, job: holdfast, instance: n2, port: peer}
            exp_annotations:
              summary: A certificate of node n2 of holdfast expires soon
              description: The peer port's certificate expires in 1d 0h 0m 0s.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastcertificateends

  - name: the backups have stopped
    interval: 1m
    input_series:
      - {series: 'kube_cronjob_status_last_successful_time{cronjob="holdfast-backup", namespace="holdfast"}', values: '0x300'}
      - {series: 'kube_cronjob_created{cronjob="holdfast-backup", namespace="never"}', values: '0x300'}
    alert_rule_test:
      - eval_time: 2h59m
        alertname: HoldfastBackupOld
      - eval_time: 4h
        alertname: HoldfastBackupOld
        exp_alerts:
          - exp_labels: {severity: warning, cronjob: holdfast-backup, namespace: holdfast}
            exp_annotations:
              summary: There is no recent backup of the cluster in holdfast
              description: No backup has succeeded in the last 4h 0m 0s.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastbackupold
          - exp_labels: {severity: warning, cronjob: holdfast-backup, namespace: never}
            exp_annotations:
              summary: There is no recent backup of the cluster in never
              description: No backup has succeeded in the last 4h 0m 0s.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastbackupold

  - name: backups are overdue only where they are expected
    interval: 1m
    input_series:
      # No backup ever succeeds, and one node restarts.
      - {series: 'holdfast_backup_max_age_seconds{job="never", instance="n1"}', values: '1200x60'}
      - {series: 'holdfast_start_time_seconds{job="never", instance="n1"}', values: '0x60'}
      - {series: 'holdfast_backup_saved_timestamp_seconds{job="never", instance="n1"}', values: '0x60'}
      - {series: 'holdfast_backup_max_age_seconds{job="never", instance="n2"}', values: '1200x60'}
      - {series: 'holdfast_start_time_seconds{job="never", instance="n2"}', values: '0x29 1800x30'}
      - {series: 'holdfast_backup_saved_timestamp_seconds{job="never", instance="n2"}', values: '0x60'}
      # The last backup is at 10m.
      - {series: 'holdfast_backup_max_age_seconds{job="stopped", instance="n1"}', values: '1200x60'}
      - {series: 'holdfast_start_time_seconds{job="stopped", instance="n1"}', values: '0x60'}
      - {series: 'holdfast_backup_saved_timestamp_seconds{job="stopped", instance="n1"}', values: '0x9 600x50'}
      # Backups continue, but reach only one node.
      - {series: 'holdfast_backup_max_age_seconds{job="fine", instance="n1"}', values: '1200x60'}
      - {series: 'holdfast_start_time_seconds{job="fine", instance="n1"}', values: '0x60'}
      - {series: 'holdfast_backup_saved_timestamp_seconds{job="fine", instance="n1"}', values: '0+60x60'}
      - {series: 'holdfast_backup_max_age_seconds{job="fine", instance="n2"}', values: '1200x60'}
      - {series: 'holdfast_start_time_seconds{job="fine", instance="n2"}', values: '0x60'}
      - {series: 'holdfast_backup_saved_timestamp_seconds{job="fine", instance="n2"}', values: '0x60'}
      # Restarts clear the record of a recent backup.
      - {series: 'holdfast_backup_max_age_seconds{job="restarted", instance="n1"}', values: '1200x60'}
      - {series: 'holdfast_start_time_seconds{job="restarted", instance="n1"}', values: '0x29 1800x30'}
      - {series: 'holdfast_backup_saved_timestamp_seconds{job="restarted", instance="n1"}', values: '0+60x29 0x30'}
      # One backup was taken by hand, and none are expected.
      - {series: 'holdfast_backup_max_age_seconds{job="none", instance="n1"}', values: '0x60'}
      - {series: 'holdfast_start_time_seconds{job="none", instance="n1"}', values: '0x60'}
      - {series: 'holdfast_backup_saved_timestamp_seconds{job="none", instance="n1"}', values: '0 60x59'}
    alert_rule_test:
      - eval_time: 25m
        alertname: HoldfastBackupOverdue
      - eval_time: 45m
        alertname: HoldfastBackupOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: never}
            exp_annotations:
              summary: Cluster never has no recent backup
              description: No backup has been saved for at least 45m 0s.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastbackupoverdue
          - exp_labels: {severity: warning, job: stopped}
            exp_annotations:
              summary: Cluster stopped has no recent backup
              description: No backup has been saved for at least 35m 0s.
              runbook_url: https://github.com/holdfast-lock/holdfast/blob/main/docs/alerts.md#holdfastbackupoverdue
