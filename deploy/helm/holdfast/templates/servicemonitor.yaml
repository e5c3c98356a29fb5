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

{{/* An endpoint's TLS settings. Takes (list $ SECRET), where SECRET has the certificate to present. */}}
{{- define "holdfast.scrapeTLS" -}}
{{- $ := first . -}}
{{- $secret := last . | quote -}}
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
      {{- include "holdfast.scrapeTLS" (list . (include "holdfast.operatorTLSSecret" .)) | nindent 6 }}
      {{- end }}
    {{- /* Nodes without a history know no jobs, so this target would always be down. */}}
    {{- if ne (get (.Values.settings | default dict) "history-bytes" | toString) "0" }}
    # The jobs have several series each and change rarely, so Prometheus' own interval applies.
    - port: admin
      path: /v1/jobs/metrics
      {{- /* The manual's rules select this job label. The cluster's alerts must not. */}}
      {{- include "holdfast.scrapeLabels" "scheduled-jobs" | nindent 6 }}
      {{- if include "holdfast.adminTLS" . }}
      {{- include "holdfast.scrapeTLS" (list . (include "holdfast.operatorTLSSecret" .)) | nindent 6 }}
      {{- else if include "holdfast.tlsSecret" . }}
      {{- /* Without an access file, only a member's certificate may read the jobs from another machine. */}}
      {{- include "holdfast.scrapeTLS" (list . (include "holdfast.tlsSecret" .)) | nindent 6 }}
      {{- else if include "holdfast.accessSecret" . }}
      authorization:
        credentials: {name: {{ quote .Values.operator.secretName }}, key: secret}
      {{- end }}
    {{- end }}
{{- end }}
