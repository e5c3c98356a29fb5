{{/* The labels of an endpoint's targets. Takes the job label. */}}
{{- define "holdfast.scrapeLabels" -}}
relabelings:
  - action: replace
    targetLabel: job
    replacement: {{ quote . }}
  # A pod keeps its name across restarts, but not its address.
  - action: replace
    targetLabel: instance
    sourceLabels: [__meta_kubernetes_pod_name]
{{- end }}

{{/* An endpoint's TLS settings, with the operator's certificate. */}}
{{- define "holdfast.scrapeTLS" -}}
{{- $secret := include "holdfast.operatorTLSSecret" . | quote -}}
scheme: https
tlsConfig:
  serverName: {{ include "holdfast.name" $ }}-peers.{{ $.Release.Namespace }}.svc
  ca:
    secret: {name: {{ $secret }}, key: ca.crt}
  cert:
    secret: {name: {{ $secret }}, key: tls.crt}
  keySecret: {name: {{ $secret }}, key: tls.key}
{{- end }}

{{- if .Values.serviceMonitor.enabled -}}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "holdfast.metadata" (list . "" .Values.serviceMonitor.labels) | nindent 2 }}
spec:
  # The headless Service, which also lists the pods that are not ready.
  selector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
      app.kubernetes.io/component: peers
  endpoints:
    - port: admin
      interval: {{ .Values.serviceMonitor.interval }}
      {{- include "holdfast.scrapeLabels" (include "holdfast.job" .) | nindent 6 }}
      {{- if include "holdfast.adminTLS" . }}
      {{- include "holdfast.scrapeTLS" . | nindent 6 }}
      {{- end }}
    {{- /* Nodes without a history know no jobs, so this target would always be down. */}}
    {{- $hasHistory := ne (get (.Values.settings | default dict) "history-bytes" | toString) "0" }}
    {{- /* With TLS alone, only the nodes' certificate opens the route, and its key would let Prometheus act as a node. */}}
    {{- $needsNodesKey := and (include "holdfast.tlsSecret" .) (not (include "holdfast.accessSecret" .)) }}
    {{- if and $hasHistory (not $needsNodesKey) }}
    # The jobs have several series each and change rarely, so Prometheus' own interval applies.
    - port: admin
      path: /v1/jobs/metrics
      {{- /* The manual's rules select this job label. The cluster's alerts must not. */}}
      {{- include "holdfast.scrapeLabels" "scheduled-jobs" | nindent 6 }}
      {{- if include "holdfast.adminTLS" . }}
      {{- include "holdfast.scrapeTLS" . | nindent 6 }}
      {{- else if include "holdfast.accessSecret" . }}
      authorization:
        credentials: {name: {{ quote .Values.operator.secretName }}, key: secret}
      {{- end }}
    {{- end }}
{{- end }}
