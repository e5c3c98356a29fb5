{{/* The template of the nodes' pods. */}}
{{- define "holdfast.nodePod" -}}
{{- $tls := include "holdfast.tlsSecret" . -}}
{{- $access := include "holdfast.accessSecret" . -}}
{{- $scheme := include "holdfast.adminTLS" . | empty | ternary "HTTP" "HTTPS" -}}
{{- $resources := deepCopy .Values.resources -}}
{{- with ($resources.limits | default dict).memory -}}
{{- $resources = merge $resources (dict "requests" (dict "memory" .)) -}}
{{- end -}}
metadata:
  labels:
    {{- include "holdfast.labels" (list . (include "holdfast.selector" . | fromYaml) .Values.podLabels) | nindent 4 }}
  {{- with .Values.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- include "holdfast.pod" . | nindent 2 }}
  serviceAccountName: {{ include "holdfast.serviceAccount" . | quote }}
  {{- with include "holdfast.priorityClass" . }}
  priorityClassName: {{ quote . }}
  {{- end }}
  terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
  affinity:
    {{- include "holdfast.affinity" . | nindent 4 }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- include "holdfast.selector" . | nindent 10 }}
  containers:
    - name: holdfast
      {{- include "holdfast.container" . | nindent 6 }}
      # The prefix shows "holdfast recover-pods" that no other setting of a recovery can come from here.
      envFrom:
        {{- include "holdfast.joinOnlySources" . | nindent 8 }}
      env:
        {{- include "holdfast.env" . | nindent 8 }}
        {{- range include "holdfast.leftoverEnv" . | fromYamlArray }}
        - {{ toJson . }}
        {{- end }}
      ports:
        - {name: client, containerPort: 7420}
        - {name: peer, containerPort: 7421}
        - {name: admin, containerPort: 7422}
        {{- if .Values.http.enabled }}
        - {name: http, containerPort: 7423}
        {{- end }}
      # The probes need no client certificate. Liveness does not depend on a quorum.
      startupProbe:
        httpGet: {path: /livez, port: admin, scheme: {{ $scheme }}}
        periodSeconds: 2
        timeoutSeconds: 5
        failureThreshold: 150 # five minutes to check and load a large state
        terminationGracePeriodSeconds: 30
      livenessProbe:
        httpGet: {path: /livez, port: admin, scheme: {{ $scheme }}}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 3
        terminationGracePeriodSeconds: 30 # a hung node must not get the pod's time to stop
      readinessProbe:
        httpGet: {path: /readyz, port: admin, scheme: {{ $scheme }}}
        periodSeconds: 2
        timeoutSeconds: 3
        failureThreshold: 2
      resources:
        {{- toYaml $resources | nindent 8 }}
      volumeMounts:
        - {name: data, mountPath: /var/lib/holdfast}
        {{- if $tls }}
        - {name: tls, mountPath: /etc/holdfast/tls, readOnly: true}
        {{- end }}
        {{- if $access }}
        - {name: access, mountPath: /etc/holdfast/access, readOnly: true}
        {{- include "holdfast.operatorMount" . | nindent 8 }}
        {{- end }}
  {{- if or $tls $access }}
  volumes:
    {{- if $tls }}
    {{- include "holdfast.tlsVolume" $tls | nindent 4 }}
    {{- end }}
    {{- if $access }}
    {{- include "holdfast.accessVolume" $access | nindent 4 }}
    {{- include "holdfast.operatorVolume" . | nindent 4 }}
    {{- end }}
  {{- end }}
{{- end }}
