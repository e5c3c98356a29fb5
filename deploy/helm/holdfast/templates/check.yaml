{{- /* The defaults are repeated because "helm upgrade --reuse-values" lacks the values that a chart has added. */ -}}
{{- $check := .Values.check | default dict -}}
{{- if dig "enabled" true $check -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "holdfast.name" .) -}}
{{- $restarts := ne (dig "metadata" "annotations" "checksum/pods" "" $live) (include "holdfast.nodePod" . | sha256sum) -}}
{{- /* The change that follows an unfinished rollout is probably its repair. */ -}}
{{- $finished := eq (dig "status" "currentRevision" "" $live) (dig "status" "updateRevision" "" $live) -}}
{{ include "holdfast.checkJob" (list . (and (dig "quorum" false $check) $restarts $finished)) }}
{{- $backup := printf "^%s-backup-[0-9a-f]{7}$" (include "holdfast.name" .) }}
{{- range (lookup "batch/v1" "Job" .Release.Namespace "").items }}
{{- $owner := dig "annotations" "meta.helm.sh/release-name" "" .metadata }}
{{- if and (eq $owner $.Release.Name) (regexMatch $backup .metadata.name) }}
---
# Deletes the previous revision's backup Job before the check can refuse this revision. Helm 3 cannot roll back
# to an object that exists but is not in the latest revision, and the attempt marks the refused revision as one
# that worked. Helm deletes whatever has a hook's name, and then the hook, which completes without a pod.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "holdfast.metadata" (list $ (trimPrefix (include "holdfast.name" $) .metadata.name)) | nindent 2 }}
  annotations:
    {{- include "holdfast.checkSupport" $ | nindent 4 }}
spec:
  completions: 0
  ttlSecondsAfterFinished: 60 # Helm leaves the hook behind if it is interrupted, and 3.18 does after a refusal
  {{- pick (include "holdfast.checkJobSpec" (list $ false) | fromYaml) "template" | toYaml | nindent 2 }}
{{- end }}
{{- end }}
{{- with .Values.access.clients }}
---
# The next access file. The nodes' Secret still has the previous one.
apiVersion: v1
kind: Secret
metadata:
  {{- include "holdfast.metadata" (list $ "-check") | nindent 2 }}
  annotations:
    {{- include "holdfast.checkSupport" $ | nindent 4 }}
data:
  access.yaml: {{ include "holdfast.accessFile" $ | b64enc }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
# The running release's policy may not admit the check. This one has every rule of the next, because it would
# otherwise cut off nodes that have no policy yet. It selects the check too: in a namespace that denies egress
# by default, the check would find no pods, and so allow any change.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "holdfast.metadata" (list . "-check") | nindent 2 }}
  annotations:
    {{- include "holdfast.checkSupport" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/instance: {{ quote .Release.Name }}
    matchExpressions:
      - {key: app.kubernetes.io/name, operator: In, values: [holdfast, holdfast-check]}
  policyTypes: [Ingress, Egress]
  ingress:
    {{- include "holdfast.ingress" . | nindent 4 }}
  egress:
    {{- include "holdfast.egress" . | nindent 4 }}
{{- end }}
{{- end }}
