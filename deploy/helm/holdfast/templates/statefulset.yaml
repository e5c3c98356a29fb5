{{- include "holdfast.checkValues" . -}}
{{- include "holdfast.checkUpgrade" . -}}
{{- $tls := include "holdfast.tlsSecret" . -}}
{{- $access := include "holdfast.accessSecret" . -}}
{{- $scheme := include "holdfast.adminTLS" . | empty | ternary "HTTP" "HTTPS" -}}
{{- $resources := deepCopy .Values.resources -}}
{{- with ($resources.limits | default dict).memory -}}
{{- $resources = merge $resources (dict "requests" (dict "memory" .)) -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "holdfast.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "holdfast.selector" . | nindent 6 }}
  serviceName: {{ include "holdfast.name" . }}-peers
  # Bootstrap needs three pods at once, and after an outage no pod may wait for another to be ready.
  podManagementPolicy: Parallel
  # A volume holds a member's Raft state, including its vote.
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  template:
    metadata:
      labels:
        {{- merge (include "holdfast.selector" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "holdfast.pod" . | nindent 6 }}
      {{- with include "holdfast.priorityClass" . }}
      priorityClassName: {{ quote . }}
      {{- end }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "holdfast.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "holdfast.selector" . | nindent 20 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "holdfast.selector" . | nindent 14 }}
      containers:
        - name: holdfast
          {{- include "holdfast.container" . | nindent 10 }}
          env:
            {{- include "holdfast.env" . | nindent 12 }}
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
          livenessProbe:
            httpGet: {path: /livez, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 3
          readinessProbe:
            httpGet: {path: /readyz, port: admin, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 3
            failureThreshold: 2
          resources:
            {{- toYaml $resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/holdfast}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/holdfast/tls, readOnly: true}
            {{- end }}
            {{- if $access }}
            - {name: access, mountPath: /etc/holdfast/access, readOnly: true}
            {{- include "holdfast.operatorMount" . | nindent 12 }}
            {{- end }}
      {{- if or $tls $access }}
      volumes:
        {{- if $tls }}
        - name: tls
          secret:
            secretName: {{ quote $tls }}
            defaultMode: 288 # 0440
            items:
              - {key: ca.crt, path: ca.pem}
              - {key: tls.crt, path: node.pem}
              - {key: tls.key, path: node-key.pem}
        {{- end }}
        {{- if $access }}
        - name: access
          secret:
            secretName: {{ quote $access }}
            defaultMode: 288
            items:
              - {key: access.yaml, path: access.yaml}
        {{- include "holdfast.operatorVolume" . | nindent 8 }}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "holdfast.claim" .Values.storage | nindent 8 }}
