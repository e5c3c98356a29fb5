# The variables that give the job of kubernetes/backup its credentials. An overlay that adds TLS must set them, as
# kubernetes/tls does, because the nodes then give an anonymous pod no backup.
apiVersion: v1
kind: ConfigMap
metadata:
  name: holdfast-backup-credentials
