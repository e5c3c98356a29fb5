apiVersion: batch/v1
kind: CronJob
metadata:
  name: holdfast-backup
  labels:
    app.kubernetes.io/name: holdfast-backup
spec:
  schedule: "17 * * * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 900
      template:
        metadata:
          # This label must differ from the nodes', or the services would route clients to this pod.
          labels:
            app.kubernetes.io/name: holdfast-backup
        spec:
          # A network plugin can take seconds to admit a new pod's address. So the command retries until
          # --timeout, and a failed container restarts in the same pod, which keeps its address.
          restartPolicy: OnFailure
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
            - name: save
              image: holdfast:latest
              terminationMessagePolicy: FallbackToLogsOnError
              imagePullPolicy: IfNotPresent
              args: [snapshot, save, /backup, --keep, "48", --timeout, 2m]
              env:
                - name: HOLDFAST_ADMIN_ENDPOINTS
                  value: holdfast-0.holdfast-peers:7422,holdfast-1.holdfast-peers:7422,holdfast-2.holdfast-peers:7422,holdfast-3.holdfast-peers:7422,holdfast-4.holdfast-peers:7422
              envFrom:
                - configMapRef: {name: holdfast-backup-credentials, optional: true} # from the nodes' overlay
              resources:
                requests:
                  cpu: 50m
                  memory: 64Mi
                limits:
                  memory: 512Mi
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              volumeMounts:
                - name: backup
                  mountPath: /backup
                - name: tls
                  mountPath: /etc/holdfast/tls
                  readOnly: true
          volumes:
            - name: backup
              persistentVolumeClaim:
                claimName: holdfast-backup
            # A node's certificate, from kubernetes/tls or kubernetes/cert-manager. Without TLS, the volume is empty.
            - name: tls
              projected:
                defaultMode: 0440
                sources:
                  - secret:
                      name: holdfast-tls
                      optional: true
                      items:
                        - {key: ca.pem, path: ca.pem}
                        - {key: holdfast-0.pem, path: holdfast-0.pem}
                        - {key: holdfast-0-key.pem, path: holdfast-0-key.pem}
                  - secret:
                      name: holdfast-nodes
                      optional: true
