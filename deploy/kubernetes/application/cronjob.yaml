# Runs once an hour, even if Kubernetes starts a Job twice or several Kubernetes clusters have this CronJob.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: invoices
spec:
  schedule: "0 * * * *"
  timeZone: Etc/UTC
  # With the retries and their waits, a pod can ask for the key 490 s late. Keep that time below --at-least, or a late
  # pod can repeat the run. The values below suit a job that runs every 20 minutes or less often. For another interval,
  # see "Minimum hold" in docs/clients.md.
  startingDeadlineSeconds: 300
  jobTemplate:
    spec:
      # Retry only if holdfast was unreachable. After a failed run the key is still taken, so a retry would
      # skip the work and report success. For --once, start from docs/scheduled-jobs.md#kubernetes instead:
      # this podFailurePolicy would keep a new pod from taking over a failed or deleted one.
      backoffLimit: 3
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes: {operator: NotIn, values: [69]}
          - action: FailJob
            onPodConditions: [{type: DisruptionTarget, status: "True"}]
      template:
        spec:
          restartPolicy: Never
          containers:
            - name: invoices
              image: billing
              command: [holdfast, lock, billing/invoices, --at-least, 10m, --conflict-exit-code, "0", --]
              args: [/app/invoices]
              envFrom:
                - configMapRef: {name: holdfast-client}
              volumeMounts:
                - {name: holdfast, mountPath: /etc/holdfast, readOnly: true}
              terminationMessagePolicy: FallbackToLogsOnError
              resources:
                requests: {cpu: 100m, memory: 128Mi}
                limits: {memory: 256Mi}
              securityContext:
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL]}
          volumes:
            - name: holdfast
              secret:
                secretName: holdfast-client
                items:
                  - {key: ca.crt, path: ca.crt}
                  - {key: secret, path: secret}
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            seccompProfile: {type: RuntimeDefault}
