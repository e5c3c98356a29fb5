# Creates a new data directory from that of the only surviving node, on the same volume. See "Recover
# a directory by hand" in docs/manual-kubernetes-recovery.md for when to use it and for the full procedure.
apiVersion: v1
kind: Pod
metadata:
  name: holdfast-recover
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
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: recover
      image: holdfast:latest # as in kubernetes/plain
      imagePullPolicy: IfNotPresent
      args: [recover, /var/lib/holdfast, /var/lib/holdfast/recovered]
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: data
          mountPath: /var/lib/holdfast
  volumes:
    - name: data
      persistentVolumeClaim:
        claimName: data-holdfast-0 # the surviving node
