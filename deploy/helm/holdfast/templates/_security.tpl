{{/* The Secret with the nodes' certificate; empty without TLS. */}}
{{- define "holdfast.tlsSecret" -}}
{{ if .Values.tls.certManager.enabled }}{{ include "holdfast.name" . }}-nodes{{ else if .Values.tls.secretName }}{{ .Values.tls.secretName }}{{ end }}
{{- end }}

{{/* The Secret with the access file; empty without one. */}}
{{- define "holdfast.accessSecret" -}}
{{ if .Values.access.clients }}{{ include "holdfast.name" . }}-access{{ else if .Values.access.secretName }}{{ .Values.access.secretName }}{{ end }}
{{- end }}

{{/* The access file that access.clients describes. */}}
{{- define "holdfast.accessFile" -}}
{{- $file := dict "clients" .Values.access.clients -}}
{{- with .Values.access.defaultQuota }}{{ $_ := set $file "default-quota" . }}{{ end -}}
{{- with .Values.access.revokedCertificates }}{{ $_ := set $file "revoked-certificates" . }}{{ end -}}
{{ toYaml $file }}
{{- end }}

{{/* The Secret with the operator's certificate. Without an access file, the nodes' certificate will do. */}}
{{- define "holdfast.operatorTLSSecret" -}}
{{- if .Values.operator.tlsSecretName -}}
{{ .Values.operator.tlsSecretName }}
{{- else if .Values.tls.certManager.enabled -}}
{{ include "holdfast.name" . }}-operator
{{- else -}}
{{ include "holdfast.tlsSecret" . }}
{{- end -}}
{{- end }}

{{/*
Not empty if the admin port has TLS. An access file makes backups and changes need an identity, and with
TLS, identities are certificates. Otherwise the port stays plain, for probes and Prometheus.
*/}}
{{- define "holdfast.adminTLS" -}}
{{ if and (include "holdfast.tlsSecret" .) (include "holdfast.accessSecret" .) }}true{{ end }}
{{- end }}

{{/* The Secret that the backup job presents, if that is the nodes'. Without an access file, nothing else gets a backup from another machine. */}}
{{- define "holdfast.backupMemberSecret" -}}
{{ if and .Values.backup.enabled (not (include "holdfast.accessSecret" .)) }}{{ include "holdfast.tlsSecret" . }}{{ end }}
{{- end }}

{{/* Not empty if the nodes may listen without authentication. The node parses a value from extraEnv itself. */}}
{{- define "holdfast.insecure" -}}
{{- range include "holdfast.env" . | fromYamlArray -}}
{{ if and (eq .name "HOLDFAST_INSECURE") (or .valueFrom .value) (ne (toString .value) "false") }}true{{ end }}
{{- end -}}
{{- end }}

{{/*
Refuses values with which no node would start. The chart generates no CA in their place: each render that cannot look
up the previous one, as under Argo CD, would replace it.
*/}}
{{- define "holdfast.checkExposure" -}}
{{- if not (or (include "holdfast.tlsSecret" .) (include "holdfast.insecure" .)) -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "holdfast.name" .) -}}
{{- $node := include "holdfast.nodeContainer" (dig "spec" "template" "spec" dict $live) | fromJson -}}
{{- $problem := "without TLS, any host that reaches the nodes could take or release any lock: set tls.secretName or tls.certManager (see \"TLS\" in the chart's README), or set settings.insecure=true if you trust every such host" -}}
{{- if (include "holdfast.envMap" $node.env | fromJson).HOLDFAST_PEER_TLS_CA -}}
{{- fail (printf "%s. This release has TLS: to keep it as it is, pass all your values with -f" $problem) -}}
{{- else if or $live .Release.IsUpgrade (not (include "holdfast.connected" .)) -}}
{{- fail (printf "%s. To keep a release that runs without TLS as it is, add settings.insecure=true to its values. Turning TLS on takes a restart of all pods at once" $problem) -}}
{{- end -}}
{{- fail $problem -}}
{{- end -}}
{{- end }}

{{/* Not empty if clients may present a secret in place of a certificate. */}}
{{- define "holdfast.certOrSecret" -}}
{{ if get (.Values.settings | default dict) "client-cert-or-secret" }}true{{ end }}
{{- end }}

{{/* The operator's credentials, for pods that have TLS or an access file: environment, mount and volume. */}}
{{- define "holdfast.operatorEnv" -}}
{{- if include "holdfast.tlsSecret" . -}}
- {name: HOLDFAST_TLS_CA, value: /etc/holdfast/operator/ca.pem}
- {name: HOLDFAST_TLS_CERT, value: /etc/holdfast/operator/operator.pem}
- {name: HOLDFAST_TLS_KEY, value: /etc/holdfast/operator/operator-key.pem}
{{- else -}}
- {name: HOLDFAST_SECRET_FILE, value: /etc/holdfast/operator/secret}
{{- end -}}
{{- end }}

{{- define "holdfast.operatorMount" -}}
- {name: operator, mountPath: /etc/holdfast/operator, readOnly: true}
{{- end }}

{{- define "holdfast.operatorVolume" -}}
- name: operator
  secret:
    defaultMode: 288 # 0440
    {{- if include "holdfast.tlsSecret" . }}
    secretName: {{ include "holdfast.operatorTLSSecret" . | quote }}
    items:
      - {key: ca.crt, path: ca.pem}
      - {key: tls.crt, path: operator.pem}
      - {key: tls.key, path: operator-key.pem}
    {{- else }}
    secretName: {{ quote .Values.operator.secretName }}
    items:
      - {key: secret, path: secret}
    {{- end }}
{{- end }}

{{/* The volumes with the nodes' certificate and the access file. Each takes the name of a Secret. */}}
{{- define "holdfast.tlsVolume" -}}
- name: tls
  secret:
    secretName: {{ quote . }}
    defaultMode: 288 # 0440
    items:
      - {key: ca.crt, path: ca.pem}
      - {key: tls.crt, path: node.pem}
      - {key: tls.key, path: node-key.pem}
{{- end }}

{{- define "holdfast.accessVolume" -}}
- name: access
  secret:
    secretName: {{ quote . }}
    defaultMode: 288 # 0440
    items:
      - {key: access.yaml, path: access.yaml}
{{- end }}

{{/* The DNS names of the nodes' certificate, as a YAML list: each form that cluster DNS resolves. */}}
{{- define "holdfast.dnsNames" -}}
{{- $name := include "holdfast.name" . -}}
{{- $ns := .Release.Namespace -}}
{{- $names := list "localhost" $name (printf "%s-peers" $name) -}}
{{- range $domain := list $ns (printf "%s.svc" $ns) (printf "%s.svc.%s" $ns .Values.clusterDomain) -}}
{{- $names = concat $names (list (printf "%s.%s" $name $domain) (printf "%s-peers.%s" $name $domain) (printf "*.%s-peers.%s" $name $domain)) -}}
{{- end -}}
{{- range until 5 -}}
{{- $names = append $names (printf "%s-%d.%s-peers" $name . $name) -}}
{{- end -}}
{{- with .Values.external -}}
{{- if and .enabled (eq .type "LoadBalancer") -}}
{{- $names = append $names (printf "*.%s" .domain) -}}
{{- else if and .enabled .host (not (include "holdfast.externalIP" $)) -}}
{{- $names = append $names .host -}}
{{- end -}}
{{- end -}}
{{ toYaml $names }}
{{- end }}

{{/* external.host if it is in use and is an IP address. */}}
{{- define "holdfast.externalIP" -}}
{{- with .Values.external -}}
{{- $isIP := or (regexMatch "^[0-9.]+$" .host) (contains ":" .host) -}}
{{ if and .enabled (eq .type "NodePort") $isIP }}{{ .host }}{{ end }}
{{- end -}}
{{- end }}
