# The holdfast nodes. All pods get the same environment; a node's ID is its pod name.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: holdfast
  labels:
    app.kubernetes.io/name: holdfast
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: holdfast
  serviceName: holdfast-peers
  # The kustomizations set replicas: three in plain, one in single. Pods start in parallel because
  # bootstrap needs all three at once, and after an outage no pod may wait for another to be ready.
  podManagementPolicy: Parallel
  # A volume holds a member's Raft state, including its vote, so scaling the set must not delete it.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  template:
    metadata:
      labels:
        app.kubernetes.io/name: holdfast
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The longest that a deleted pod keeps serving because the quorum needs it; see HOLDFAST_KEEP_QUORUM.
      # Otherwise it stops within --shutdown-grace (10s).
      terminationGracePeriodSeconds: 600
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # Two nodes on one host would fail together and take the quorum with them.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: holdfast
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: holdfast
      containers:
        - name: holdfast
          image: holdfast:latest
          imagePullPolicy: IfNotPresent
          env:
            - name: HOLDFAST_NODE_ID
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # Choose a name for each installation before its first start, and give it to the clients.
            - name: HOLDFAST_CLUSTER_NAME
              value: holdfast
            # The first three peers bootstrap the cluster. The others may be listed before they exist:
            # they join automatically when the set is scaled to 5.
            - name: HOLDFAST_PEERS
              value: >-
                holdfast-0=holdfast-0.holdfast-peers:7421,holdfast-1=holdfast-1.holdfast-peers:7421,holdfast-2=holdfast-2.holdfast-peers:7421,holdfast-3=holdfast-3.holdfast-peers:7421,holdfast-4=holdfast-4.holdfast-peers:7421
            - name: HOLDFAST_FOUNDERS
              value: "3"
            # Advertise DNS names, because a recreated pod gets a new IP address. Clients in other
            # namespaces need the namespace-qualified form.
            - name: HOLDFAST_ADVERTISE_CLIENT_ADDR
              value: $(HOLDFAST_NODE_ID).holdfast-peers.$(NAMESPACE).svc:7420
            - name: HOLDFAST_ADVERTISE_ADMIN_ADDR
              value: $(HOLDFAST_NODE_ID).holdfast-peers.$(NAMESPACE).svc:7422
            - name: HOLDFAST_HTTP_ADDR
              value: ":7423"
            - name: HOLDFAST_ADVERTISE_HTTP_ADDR
              value: $(HOLDFAST_NODE_ID).holdfast-peers.$(NAMESPACE).svc:7423
            # A recreated pod has a new IP address, and DNS caches keep the old one for up to 30 s. A
            # follower reports ready only after that, so a rollout or a drain stops the next node when
            # every client and peer can reach this one. minReadySeconds cannot do this: drains ignore
            # it, and so do rollouts of parallel sets.
            - name: HOLDFAST_READY_DELAY
              value: 35s
            # A rollout stops the last pod even if another is down. That pod then waits for the other.
            - name: HOLDFAST_KEEP_QUORUM
              value: "true"
            # Turns on the alert HoldfastBackupOverdue. The ConfigMap exists only with kubernetes/backup.
            - name: HOLDFAST_BACKUP_MAX_AGE
              valueFrom:
                configMapKeyRef:
                  name: holdfast-backup
                  key: max-age
                  optional: true
            # For commands in the pod: kubectl exec holdfast-0 -- /holdfast top
            - name: HOLDFAST_ENDPOINTS
              value: holdfast:7420
            - name: HOLDFAST_ADMIN_ENDPOINTS
              value: 127.0.0.1:7422
            - name: HOLDFAST_LOG_FORMAT
              value: json
            # Makes the Go runtime release unused memory before the container reaches its limit.
            - name: GOMEMLIMIT
              value: 900MiB
            # Keeps a copy in another namespace apart from these nodes when a pod's IP address is reused.
            - name: HOLDFAST_PEER_NAMESPACE
              value: $(NAMESPACE)
          ports:
            - name: client
              containerPort: 7420
            - name: peer
              containerPort: 7421
            - name: admin
              containerPort: 7422
            - name: http
              containerPort: 7423
          # Liveness does not depend on a quorum. Restarting a node that has lost its quorum would only
          # prolong the outage.
          startupProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150 # five minutes to check and load a large state
            terminationGracePeriodSeconds: 30
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
            terminationGracePeriodSeconds: 30 # a hung node must not get the pod's time to stop
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          # No CPU limit: a throttled leader sends its heartbeats late. The memory request equals the
          # limit, because a kubelet that is short of memory first evicts the pods that exceed their
          # request, and ignores the disruption budget.
          resources:
            requests:
              cpu: 500m
              memory: 1Gi
            limits:
              memory: 1Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/holdfast
  volumeClaimTemplates:
    # Kubernetes adds apiVersion and kind. Without them here, Argo CD's server-side apply is never in sync.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi # a node exits when its disk is full; see "Disk usage" in docs/performance.md
