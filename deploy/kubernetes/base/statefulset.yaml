# The nodes. All pods get the same environment; a node's id is its pod's name.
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
  # How many there are, the kustomizations say (replicas): plain three, single one.
  # Founding needs all three at once, and after an outage nobody waits for anybody.
  podManagementPolicy: Parallel
  # In a rolling restart the next node goes when this one has caught up, and all machines have heard of its new
  # address: some caches keep names for 30 s, and its clients may have nowhere else to go. (Some versions of
  # Kubernetes ignore this in parallel sets: see "Rolling restart" in docs/kubernetes.md.)
  minReadySeconds: 35
  # A volume is a member's vote. None goes away because somebody scaled the set.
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
      # More than --shutdown-grace (10s), in which a node hands over leadership and
      # sends waiting clients to the new leader. SIGTERM is all it needs: no preStop.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      # Two nodes on one machine would be lost together, and the majority with them.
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
            - name: HOLDFAST_CLUSTER_NAME
              value: holdfast
            # The first three found the cluster. The others may be listed before they
            # exist: with a count of 5 they join by themselves.
            - name: HOLDFAST_PEERS
              value: >-
                holdfast-0=holdfast-0.holdfast-peers:7421,holdfast-1=holdfast-1.holdfast-peers:7421,holdfast-2=holdfast-2.holdfast-peers:7421,holdfast-3=holdfast-3.holdfast-peers:7421,holdfast-4=holdfast-4.holdfast-peers:7421
            - name: HOLDFAST_FOUNDERS
              value: "3"
            # Names, not addresses: a pod that comes back has a new one. Clients in other
            # namespaces need the long form.
            - name: HOLDFAST_ADVERTISE_CLIENT_ADDR
              value: $(HOLDFAST_NODE_ID).holdfast-peers.$(NAMESPACE).svc:7420
            - name: HOLDFAST_ADVERTISE_ADMIN_ADDR
              value: $(HOLDFAST_NODE_ID).holdfast-peers.$(NAMESPACE).svc:7422
            # For commands in the pod: kubectl exec holdfast-0 -- /holdfast top
            - name: HOLDFAST_ENDPOINTS
              value: holdfast:7420
            - name: HOLDFAST_ADMIN_ENDPOINTS
              value: 127.0.0.1:7422
            - name: HOLDFAST_LOG_FORMAT
              value: json
            # Unused memory is given back before the limit below is reached.
            - name: GOMEMLIMIT
              value: 900MiB
          ports:
            - name: client
              containerPort: 7420
            - name: peer
              containerPort: 7421
            - name: admin
              containerPort: 7422
          # Alive is not ready: a node without a quorum is alive, and is not killed for
          # what a restart would only make worse.
          startupProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150 # five minutes to check and load a large state
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          # No limit on CPU: a throttled leader misses its heartbeats.
          resources:
            requests:
              cpu: 500m
              memory: 256Mi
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
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 10Gi # a full disk ends the node: see "Disk usage" in docs/operations.md
