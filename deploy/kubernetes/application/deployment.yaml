# One replica runs the scheduler. The others wait in the lock's queue.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: scheduler
spec:
  replicas: 2
  minReadySeconds: 5 # a replica that is denied the key exits within this time
  selector:
    matchLabels: {app.kubernetes.io/name: scheduler}
  template:
    metadata:
      labels: {app.kubernetes.io/name: scheduler}
    spec:
      terminationGracePeriodSeconds: 30 # the program gets SIGTERM, and keeps the lock until it exits
      containers:
        - name: scheduler
          image: billing
          # After 24 h, the longest wait, a waiting pod exits with code 75 and the kubelet restarts it.
          command: [holdfast, lock, billing/scheduler, --wait, 24h, --]
          args: [/app/scheduler]
          # Stops a rollout whose replicas cannot reach holdfast, so the old ones keep working. Do not probe the
          # program: it does not run in a waiting pod, so a rolling update would wait forever.
          readinessProbe:
            exec:
              command: [holdfast, ping]
            timeoutSeconds: 15 # lets ping report why it fails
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
