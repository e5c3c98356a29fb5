# 1, 3 or 5 nodes. One node is not replicated. See "Scale" in README.md before you change it.
replicas: 3
# Makes a single node accept others: the step between "replicas: 1" and 3 or 5.
prepareToGrow: false

# Nodes reject peers, clients and backups that name another cluster. The default is RELEASE.NAMESPACE.
# Neither this nor fullnameOverride can change after the installation.
clusterName: ""
# The name of the StatefulSet and the prefix of all other objects. The default is RELEASE-holdfast.
fullnameOverride: ""
# The DNS domain of the Kubernetes cluster, for certificates.
clusterDomain: cluster.local

image:
  repository: holdfast # in your registry; "make image" builds it
  tag: "" # the default is the chart's appVersion; quote it, or YAML reads 0123456 as the number 42798
  digest: "" # sha256:...; takes precedence over the tag
  pullPolicy: IfNotPresent
imagePullSecrets: [] # [{name: registry}]

# No CPU limit: a throttled leader sends its heartbeats late. The memory request defaults to the limit,
# because a kubelet first evicts the pods that exceed their request. GOMEMLIMIT is 88% of the limit.
resources:
  requests:
    cpu: 500m
  limits:
    memory: 1Gi

# Each node's volume. Kubernetes does not let an upgrade change these. To enlarge the volumes, edit their claims
# and keep this size: see "HoldfastDiskFull" in docs/alerts.md.
storage:
  className: "" # the default class if empty; "-" for volumes without a class
  size: 10Gi

# hard: each node needs its own machine. soft: nodes share a machine if they must, as on kind or minikube.
antiAffinity: hard
affinity: {} # as in a pod, in addition to antiAffinity; nodeAffinity applies to every pod, the rest to the nodes
nodeSelector: {}
tolerations: []

# For every pod. No pod calls the Kubernetes API, so none mounts a token.
serviceAccount:
  create: false
  name: "" # the default is the StatefulSet's name with create, and otherwise the namespace's default account
  annotations: {}

# A Job that runs before each install and upgrade, and one that awaits a new cluster's leader. See "Checks" in README.md.
check:
  enabled: true # with false, a new cluster needs "holdfast init": see "Empty volumes" in README.md
  quorum: false # true refuses a rollout while the cluster cannot spare a node, even one that would repair it
  resources: # also for the pods of "helm test"
    requests:
      cpu: 50m
      memory: 64Mi
    limits:
      memory: 128Mi

# Ranks the nodes above ordinary pods for eviction and preemption.
priorityClass:
  name: "" # an existing class
  create: true # creates a class if name is empty, which takes cluster-wide rights
  value: 1000000 # Kubernetes does not let an upgrade change this

# Mutual TLS on the client, HTTP and peer ports. Set either secretName or certManager.enabled.
# Without TLS, the chart requires settings.insecure=true: any host that reaches the nodes can then take or release any lock.
tls:
  secretName: "" # a Secret with ca.crt, tls.crt and tls.key, shared by all nodes
  certManager:
    enabled: false
    # Set either createCA or issuerRef.name. Every certificate of the issuer can connect to the nodes.
    createCA: false # a CA for this release alone
    issuerRef: # must put ca.crt into its Secrets, and its CA must keep its key: see "TLS" in README.md
      name: ""
      kind: Issuer
      group: cert-manager.io
    duration: 2160h
    extraDnsNames: []
    extraIpAddresses: []

# The access file. Set either clients or secretName. Nodes reload it without a restart. With TLS, a client needs
# a certificate even if it has a secret, unless settings.client-cert-or-secret is true.
access:
  clients: {} # as under "clients" in the file: {ops: {acquire: ["*"], admin: true}}
  defaultQuota: {} # with clients: as under "default-quota" in the file: {grants: 10000, lease: 10m}
  revokedCertificates: {} # with clients: refuses those issued before a time: {billing: "2030-01-31T12:00:00Z"}
  secretName: "" # a Secret with the file under the key access.yaml

# The client that "helm test" acts as. With an access file, so do backups and commands in the nodes' pods, and
# it needs "admin: true" and permission to acquire the key helm-test.
operator:
  name: ops # its name in the access file, and in the certificate that cert-manager issues for it
  tlsSecretName: "" # with tls.secretName: a Secret with its ca.crt, tls.crt and tls.key
  secretName: "" # without TLS: a Secret with its secret, from "holdfast secret", under the key secret

# The HTTP API for locks, on port 7423.
http:
  enabled: true

# Gateways for Redis lock libraries, at NAME-redis:7424. See "Redis gateway" in README.md.
redisGateway:
  enabled: false
  replicas: 2
  podAnnotations: {} # override the top-level podAnnotations
  tlsSecretName: "" # with tls.secretName: a Secret with the gateways' ca.crt, tls.crt and tls.key
  resources:
    requests:
      cpu: 100m
      memory: 128Mi
    limits:
      memory: 1Gi

# A Service per pod for clients outside Kubernetes. Nodes then redirect all clients to these addresses.
external:
  enabled: false
  type: LoadBalancer # or NodePort
  # LoadBalancer: pod NAME-0 advertises NAME-0.DOMAIN, which must resolve to its load balancer.
  domain: ""
  sourceRanges: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 100.64.0.0/10] # include the pods
  # NodePort: pod N advertises host and port nodePort+N, and nodePort+10+N for HTTP.
  host: "" # a name, or an IP address without brackets; the default is the address of the pod's machine
  nodePort: 30420 # a multiple of 10
  annotations: {}

networkPolicy:
  enabled: true
  # Who may reach the client and HTTP ports, as NetworkPolicy peers. With external.enabled, anyone may.
  clients:
    - namespaceSelector: {}
  # Who may reach the admin port. With settings.insecure and no TLS, it shows them every lock.
  monitoring:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring

backup:
  enabled: false
  schedule: "17 * * * *"
  keep: 48
  maxAge: 3h # an alert fires after this long without a backup; about three times the interval
  storage:
    existingClaim: ""
    className: ""
    size: 10Gi
  resources:
    requests:
      cpu: 50m
      memory: 64Mi
    limits:
      memory: 512Mi

# These two need the Prometheus Operator. Set the labels that your Prometheus selects.
serviceMonitor: # gives Prometheus credentials: see "Scheduled jobs" in README.md
  enabled: false
  labels: {}
  interval: 5s # for /metrics; the jobs are scraped at Prometheus' own interval
prometheusRule:
  enabled: false
  labels: {}
# A ConfigMap for Grafana's dashboard sidecar.
dashboard:
  enabled: false
  labels:
    grafana_dashboard: "1"
  annotations: {}
# The job label of this release's metrics, which the alerts and the dashboard select. The default is
# holdfast-RELEASE.NAMESPACE. Set it if Prometheus scrapes the nodes without the ServiceMonitor. Each
# release needs its own job: a shared one hides a lost quorum.
metricsJob: ""

# Flags of "holdfast serve", such as {max-sessions: 50000}. They override the chart's own.
# For an alert on locks that are held too long, set {metrics-prefixes: "cron/=1h,deploy/=30m"}.
settings: {}
extraEnv: [] # further variables; none that the chart sets
commonLabels: {} # for every object and pod, but no selector; a change restarts the nodes
podAnnotations: {} # for every pod
jobPodAnnotations: {} # override podAnnotations for the check, backups and tests
podLabels: {} # for the nodes
# The longest that a deleted pod keeps serving because the quorum needs it. Otherwise it stops within seconds.
terminationGracePeriodSeconds: 600
# For every pod. On OpenShift, set the three IDs to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
