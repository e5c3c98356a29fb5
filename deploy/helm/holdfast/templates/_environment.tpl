{{/*
The address that a node advertises, with the variables that the kubelet expands. Takes (list $ PORT OFFSET),
where OFFSET is the distance of the port's node ports from external.nodePort.
*/}}
{{- define "holdfast.advertised" -}}
{{- $ := first . -}}
{{- $external := $.Values.external -}}
{{- if not $external.enabled -}}
$(HOLDFAST_NODE_ID).{{ include "holdfast.name" $ }}-peers.$(OWN_NAMESPACE).svc:{{ index . 1 }}
{{- else if eq $external.type "LoadBalancer" -}}
$(HOLDFAST_NODE_ID).{{ $external.domain }}:{{ index . 1 }}
{{- else -}}
{{- /* The machine's address may be IPv6. A node removes the brackets from an IPv4 address. */ -}}
{{- $host := $external.host | default "[$(HOST_IP)]" -}}
{{- if contains ":" $host -}}
{{- $host = printf "[%s]" $host -}}
{{- end -}}
{{- /* The pod's ordinal is the last digit of its node port. */ -}}
{{ $host }}:{{ div (add $external.nodePort (last .)) 10 }}$(POD_INDEX)
{{- end -}}
{{- end }}

{{/*
The pod's own namespace. A backup tool can copy a release's objects into another one, where the namespace that Helm
has rendered would lead to the original.
*/}}
{{- define "holdfast.namespaceEnv" -}}
- name: OWN_NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
{{- end }}

{{/* holdfast.endpoints for a container that has holdfast.namespaceEnv. */}}
{{- define "holdfast.ownEndpoints" -}}
{{ include "holdfast.endpoints" . | replace (printf "-peers.%s.svc:" (first .).Release.Namespace) "-peers.$(OWN_NAMESPACE).svc:" }}
{{- end }}

{{/* 900MiB per GiB of the limit. It makes the Go runtime release memory before the container is killed. */}}
{{- define "holdfast.memoryLimit" -}}
{{- $limit := include "holdfast.text" . -}}
{{- $decimal := dict "n" 1e-9 "u" 1e-6 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18 -}}
{{- $binary := dict "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 "Ei" 0x1p60 -}}
{{- $number := regexFind "^[+]?[0-9.]+([eE][+-]?[0-9]+)?" $limit -}}
{{- $unit := trimPrefix $number $limit -}}
{{- $bytes := mulf $number (get $decimal $unit | default (get $binary $unit) | default 1) | int64 -}}
{{- if lt $bytes 33554432 -}}
{{- fail (printf "resources.limits.memory is %s, too little for a node: give it a unit, as in 512Mi" $limit) -}}
{{- end -}}
{{ divf (mulf $bytes 900) 1073741824 | int64 }}MiB
{{- end }}

{{/*
The nodes' environment. All settings are here, so changing one restarts the pods. Certificates and the
access file are mounted and reloaded, so changing them does not.
*/}}
{{- define "holdfast.env" -}}
{{- $name := include "holdfast.name" . -}}
{{- $tls := include "holdfast.tlsSecret" . -}}
{{- $access := include "holdfast.accessSecret" . -}}
{{- $adminTLS := include "holdfast.adminTLS" . -}}

{{- /* Three nodes bootstrap, and five are listed, so scaling between 3 and 5 restarts no pod. */ -}}
{{- $single := and (eq (int .Values.replicas) 1) (not .Values.prepareToGrow) -}}
{{- $peers := list -}}
{{- range until (ternary 1 5 $single) -}}
{{- $peers = append $peers (printf "%s-%d=%s-%d.%s-peers:7421" $name . $name . $name) -}}
{{- end -}}

{{- $settings := dict
  "cluster-name" (include "holdfast.clusterName" .)
  "peers" (join "," $peers)
  "peer-namespace" "$(OWN_NAMESPACE)"
  "founders" (ternary 0 3 $single)
  "advertise-client-addr" (include "holdfast.advertised" (list . 7420 0))
  "advertise-admin-addr" (printf "$(HOLDFAST_NODE_ID).%s-peers.$(OWN_NAMESPACE).svc:7422" $name)
  "ready-delay" "35s"
  "keep-quorum" true
  "log-format" "json"
-}}
{{- if .Values.http.enabled -}}
{{- $_ := set $settings "http-addr" ":7423" -}}
{{- $_ := set $settings "advertise-http-addr" (include "holdfast.advertised" (list . 7423 10)) -}}
{{- end -}}
{{- if $tls -}}
{{- range $port := compact (list "client" "peer" (and $adminTLS "admin")) -}}
{{- range $flag, $file := dict "ca" "ca.pem" "cert" "node.pem" "key" "node-key.pem" -}}
{{- $_ := set $settings (printf "%s-tls-%s" $port $flag) (printf "/etc/holdfast/tls/%s" $file) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if $access -}}
{{- $_ := set $settings "access-file" "/etc/holdfast/access/access.yaml" -}}
{{- end -}}
{{- if .Values.backup.enabled -}}
{{- $_ := set $settings "backup-max-age" .Values.backup.maxAge -}}
{{- end -}}
{{- range $flag, $value := .Values.settings -}}
{{- if not (kindIs "invalid" $value) -}}
{{- $_ := set $settings $flag $value -}}
{{- end -}}
{{- end -}}

- name: HOLDFAST_NODE_ID
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
{{ include "holdfast.namespaceEnv" . }}
{{- if and .Values.external.enabled (eq .Values.external.type "NodePort") }}
- name: POD_INDEX
  valueFrom:
    fieldRef:
      fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
- name: HOST_IP
  valueFrom:
    fieldRef:
      fieldPath: status.hostIP
{{- end }}
{{- range $flag, $value := $settings }}
- name: HOLDFAST_{{ $flag | upper | replace "-" "_" }}
  value: {{ include "holdfast.text" $value | quote }}
{{- end }}
{{- with (.Values.resources.limits | default dict).memory }}
- name: GOMEMLIMIT
  value: {{ include "holdfast.memoryLimit" . }}
{{- end }}
# For commands in the pod: kubectl exec {{ $name }}-0 -- /holdfast top
- name: HOLDFAST_ENDPOINTS
  value: {{ $name }}{{ if .Values.external.enabled }}-peers{{ end }}:7420
- name: HOLDFAST_ADMIN_ENDPOINTS
  value: 127.0.0.1:7422
{{- if $access }}
{{ include "holdfast.operatorEnv" . }}
{{- end }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/*
Cancels the variables that a failed upgrade has left in the StatefulSet. Helm 3 removes only what the last
successful revision had, so it would keep them forever. A node ignores an empty variable, but one that the
image sets needs the image's value. An empty one would also hide the imported join-only.
*/}}
{{- define "holdfast.leftoverEnv" -}}
{{- $ns := .Release.Namespace -}}
{{- $previous := lookup "v1" "Secret" $ns (printf "sh.helm.release.v1.%s.v%d" .Release.Name (sub .Release.Revision 1)) -}}
{{- if eq (dig "metadata" "labels" "status" "" $previous) "failed" -}}
{{- $wanted := dict -}}
{{- range include "holdfast.env" . | fromYamlArray -}}
{{- $_ := set $wanted .name true -}}
{{- end -}}
{{- $defaults := dict "HOLDFAST_CLIENT_ADDR" ":7420" "HOLDFAST_PEER_ADDR" ":7421" "HOLDFAST_ADMIN_ADDR" ":7422" "HOLDFAST_DATA_DIR" "/var/lib/holdfast" -}}
{{- if or (include "holdfast.isRecorded" .) (include "holdfast.recording" .) -}}
{{- $_ := set $defaults "HOLDFAST_JOIN_ONLY" "true" -}}
{{- end -}}
{{- range dig "spec" "template" "spec" "containers" list (lookup "apps/v1" "StatefulSet" $ns (include "holdfast.name" .)) -}}
{{- range ternary .env list (eq .name "holdfast") -}}
{{- if and (hasPrefix "HOLDFAST_" .name) (not .valueFrom) (not (hasKey $wanted .name)) }}
- {name: {{ quote .name }}, value: {{ get $defaults .name | quote }}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}
