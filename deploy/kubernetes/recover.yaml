# Makes a new data directory from the one of the only node that is left, on its own volume.
# docs/kubernetes.md, "Recover from one survivor", says when, and what comes before and after.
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
        claimName: data-holdfast-0 # the node that is left
