apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: holdfast-backup
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 10Gi # 48 files, about 25 MB each with 300,000 locks
