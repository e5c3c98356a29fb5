# A pod for copying backups out: it mounts the backup volume and has tar, which "kubectl cp" needs. See
# "Fetch the backups" in docs/kubernetes-recovery.md.
apiVersion: v1
kind: Pod
metadata:
  name: holdfast-fetch
  namespace: holdfast
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: fetch
      image: busybox:1.37
      # Process 1 ignores SIGTERM unless it has a handler, and "kubectl delete" would wait 30 s for it.
      command: [sh, -c, "trap 'exit 0' TERM; sleep 3600 & wait"]
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: backup
          mountPath: /backup
          readOnly: true
  volumes:
    - name: backup
      persistentVolumeClaim:
        claimName: holdfast-backup
