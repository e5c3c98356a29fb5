# Tells the nodes that backups are expected: HoldfastBackupOverdue fires when none has been saved for this
# long. Nodes read it when they start. Keep it at about three times the interval of the CronJob.
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-backup
data:
  max-age: 3h
