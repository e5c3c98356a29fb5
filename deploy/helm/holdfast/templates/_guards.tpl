{{/* Mistakes that involve several values. A schema could reject them, but not say what to do. */}}
{{- define "holdfast.checkValues" -}}
{{- $v := .Values -}}
{{- $cm := $v.tls.certManager -}}
{{- $tls := include "holdfast.tlsSecret" . -}}
{{- if and $cm.enabled $v.tls.secretName -}}
{{- fail "tls.secretName and tls.certManager.enabled are both set: choose one source of certificates" -}}
{{- else if and $cm.enabled (not $cm.createCA) (not $cm.issuerRef.name) -}}
{{- fail "cert-manager needs an issuer: set tls.certManager.issuerRef.name, or tls.certManager.createCA=true for a CA of this release's own" -}}
{{- else if and $cm.createCA $cm.issuerRef.name -}}
{{- fail "tls.certManager.createCA and tls.certManager.issuerRef.name are both set: choose one issuer" -}}
{{- else if and (not $cm.enabled) (or $cm.createCA $cm.issuerRef.name) -}}
{{- fail "tls.certManager has an issuer but is not enabled: set tls.certManager.enabled=true" -}}
{{- else if and $v.operator.tlsSecretName (not $tls) -}}
{{- fail "operator.tlsSecretName is set but TLS is off: set tls.secretName too" -}}
{{- else if and $v.access.clients $v.access.secretName -}}
{{- fail "access.clients and access.secretName are both set: choose one source of the access file" -}}
{{- else if and $v.access.revokedCertificates (not $v.access.clients) -}}
{{- fail "access.revokedCertificates has no effect without access.clients: set that, or add revoked-certificates to your own access file" -}}
{{- else if and (include "holdfast.certOrSecret" .) (not (and $tls (include "holdfast.accessSecret" .))) -}}
{{- fail "settings.client-cert-or-secret needs TLS and an access file: set tls.secretName or tls.certManager, and list the secrets in access.clients" -}}
{{- end -}}

{{- if include "holdfast.accessSecret" . -}}
{{- if and $v.tls.secretName (not $v.operator.tlsSecretName) -}}
{{- fail "an access file needs an identity for tests, backups and commands: set operator.tlsSecretName to a Secret with a client certificate" -}}
{{- else if and (not $tls) (not (and $v.operator.secretName (get ($v.settings | default dict) "plain-secrets"))) -}}
{{- fail "an access file needs TLS: set tls.secretName or tls.certManager. If the network encrypts traffic itself, set settings.insecure=true, settings.plain-secrets=true and operator.secretName instead" -}}
{{- else if and $v.access.clients (not (get $v.access.clients $v.operator.name | default dict).admin) -}}
{{- fail (printf "access.clients needs the operator, for tests, backups and commands: add %s: {acquire: [helm-test], admin: true}, or set operator.name" $v.operator.name) -}}
{{- end -}}
{{- end -}}

{{- with $v.external -}}
{{- if and .enabled (eq .type "LoadBalancer") (not .domain) -}}
{{- fail "external.domain is empty: set the DNS domain in which each pod's name resolves to its load balancer, or use external.type=NodePort" -}}
{{- else if and .enabled (eq .type "NodePort") $cm.enabled (not .host) (not $cm.extraIpAddresses) -}}
{{- fail "the certificate must name the address that nodes advertise: set external.host, or list the machines in tls.certManager.extraIpAddresses" -}}
{{- end -}}
{{- end -}}

{{- with $v.serviceAccount -}}
{{- if and .annotations (not .create) -}}
{{- fail "serviceAccount.annotations apply only to an account that the chart creates: set serviceAccount.create=true" -}}
{{- end -}}
{{- end -}}

{{- $seen := dict -}}
{{- range include "holdfast.env" . | fromYamlArray -}}
{{- if hasKey $seen .name -}}
{{- fail (printf "extraEnv repeats the variable %s: remove that entry. Override a flag under settings, and GOMEMLIMIT with resources.limits.memory" .name) -}}
{{- end -}}
{{- $_ := set $seen .name true -}}
{{- end -}}
{{- end }}

{{/*
Refuses a second copy of the chart in one release, as under two aliases of a parent chart. The selectors have only the
release's name, and a StatefulSet's selector cannot change. A chart cannot see its siblings, but they share the map .Release.
*/}}
{{- define "holdfast.checkAliases" -}}
{{- $own := dir .Template.BasePath -}}
{{- $other := get .Release "holdfastChart" | default $own -}}
{{- if ne $other $own -}}
{{- fail (printf "this release has the chart twice, as %s and %s, so each Service would lead to both clusters, and two jobs could hold one key: install each cluster as a release of its own. To keep a cluster's volumes, keep its fullnameOverride and clusterName" $own $other) -}}
{{- end -}}
{{- $_ := set .Release "holdfastChart" $own -}}
{{- end }}

{{/* A list of variables as a map, in JSON. */}}
{{- define "holdfast.envMap" -}}
{{- $env := dict -}}
{{- range . -}}
{{- $_ := set $env .name (.value | default "") -}}
{{- end -}}
{{ toJson $env }}
{{- end }}

{{/* The node's container in a pod's spec, in JSON. A service mesh may put its own first. */}}
{{- define "holdfast.nodeContainer" -}}
{{- $node := dict -}}
{{- range .containers -}}
{{- if eq .name "holdfast" }}{{ $node = . }}{{ end -}}
{{- end -}}
{{ toJson $node }}
{{- end }}

{{/* The environment of each ready pod by its name, in JSON. These are the settings that are known to work. */}}
{{- define "holdfast.readyPods" -}}
{{- $ready := dict -}}
{{- $name := include "holdfast.name" . -}}
{{- range lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int | until -}}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name .) -}}
{{- range dig "status" "conditions" list $pod -}}
{{- if and (eq .type "Ready") (eq .status "True") -}}
{{- $_ := include "holdfast.envMap" (include "holdfast.nodeContainer" $pod.spec | fromJson).env | fromJson | set $ready $pod.metadata.name -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{ toJson $ready }}
{{- end }}

{{/* Not empty if a node can write to a directory. Takes (list DIR CONTAINER): a post-renderer may have added mounts. */}}
{{- define "holdfast.writable" -}}
{{- $dir := printf "%s/" (printf "/%s" (first .) | clean) -}}
{{- range append ((last .).volumeMounts | default list) (dict "mountPath" "/var/lib/holdfast") -}}
{{- if and (not .readOnly) (hasPrefix (printf "%s/" (clean .mountPath)) $dir) }}true{{ end -}}
{{- end -}}
{{- end }}

{{/*
Changes that would break the running cluster. "helm template" cannot look it up, and skips these.
Its output may also be patched later, so a data directory outside the volume only yields a YAML comment there.
The StatefulSet may hold the mistake that this upgrade undoes, so no guard relies on its template alone.
*/}}
{{- define "holdfast.checkUpgrade" -}}
{{- $name := include "holdfast.name" . -}}
{{- $ns := .Release.Namespace -}}
{{- $replicas := int .Values.replicas -}}
{{- $live := lookup "apps/v1" "StatefulSet" $ns $name -}}
{{- $node := include "holdfast.nodeContainer" (dig "spec" "template" "spec" dict $live) | fromJson -}}
{{- $env := include "holdfast.envMap" $node.env | fromJson -}}
{{- $ready := include "holdfast.readyPods" . | fromJson -}}

{{- /* At an install, only the claims show how many members the cluster may have. */ -}}
{{- if not $live -}}
{{- range $i := untilStep 4 (sub $replicas 1 | int) -1 -}}
{{- $claim := printf "data-%s-%d" $name $i -}}
{{- if lookup "v1" "PersistentVolumeClaim" $ns $claim -}}
{{- fail (printf "the claim %s is from a larger cluster, which may have no quorum without that node: keep the claim, set replicas=%d, and install without --wait. When the cluster has a leader, follow \"Scale\" in the chart's README" $claim (ternary 5 3 (gt $i 2))) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- $default := "/var/lib/holdfast" -}}
{{- $defaultInUse := false -}}
{{- range $ready -}}
{{- $defaultInUse = or $defaultInUse (eq (.HOLDFAST_DATA_DIR | default $default) $default) -}}
{{- if and .HOLDFAST_CLUSTER_NAME (ne .HOLDFAST_CLUSTER_NAME (include "holdfast.clusterName" $)) -}}
{{- fail (printf "the cluster name is stored on the nodes' volumes and cannot change: set clusterName=%s" .HOLDFAST_CLUSTER_NAME) -}}
{{- end -}}
{{- /* The new pods would wait for the old one to list them, and its update would wait for them. */ -}}
{{- if and (gt $replicas 1) (not (contains "," (print .HOLDFAST_PEERS $env.HOLDFAST_PEERS))) -}}
{{- fail (printf "a single node grows in two upgrades: first with replicas=1 and prepareToGrow=true, then with replicas=%d" $replicas) -}}
{{- end -}}
{{- end -}}

{{- $nextEnv := include "holdfast.env" . | fromYamlArray | include "holdfast.envMap" | fromJson -}}
{{- $remedy := printf "set %s, and pass all your values with -f to every upgrade" (include "holdfast.recoverySettings" $env) -}}

{{- /* After a recovery, the default directory still has the state from before it, also while no pod is ready. */ -}}
{{- $dir := $env.HOLDFAST_DATA_DIR | default $default | clean -}}
{{- $next := $nextEnv.HOLDFAST_DATA_DIR -}}
{{- if and (not $next) (ne $dir $default) (not $defaultInUse) (include "holdfast.writable" (list $dir $node)) -}}
{{- fail (printf "the nodes would leave their data directory and return to an old or empty state: %s. If that directory was a mistake, set settings.data-dir=%s" $remedy $default) -}}
{{- else if and $next (dig "enabled" true (.Values.check | default dict)) (not (include "holdfast.writable" (list $next $node))) -}}
{{- $problem := printf "the data directory %q is not on the nodes' volume, so they could not start: remove settings.data-dir, or choose a directory in %s" $next $default -}}
{{- if include "holdfast.connected" . -}}
{{- fail (printf "%s. If a patch of your own mounts a volume there, set check.enabled=false" $problem) -}}
{{- end -}}
{{- printf "# WARNING: %s. Ignore this if a patch of your own mounts a volume there.\n" $problem -}}
{{- end -}}

{{- /* A ready pod is a member. One that is not ready may be too, which only the Job in check.yaml can tell. */ -}}
{{- range untilStep 4 (sub $replicas 1 | int) -1 -}}
{{- $pod := printf "%s-%d" $name . -}}
{{- if hasKey $ready $pod -}}
{{- fail (printf "%s is still a member, and stopping it would endanger the quorum. Run \"kubectl -n %s exec %s-0 -- /holdfast member remove %s\", wait until the pod is not ready, and upgrade again" $pod $ns $name $pod) -}}
{{- end -}}
{{- end -}}
{{- end }}
