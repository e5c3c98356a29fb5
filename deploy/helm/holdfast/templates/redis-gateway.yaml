{{- $gateway := .Values.redisGateway | default dict -}}
{{- if $gateway.enabled -}}
{{- $name := printf "%s-redis" (include "holdfast.name" .) -}}
{{- $selector := include "holdfast.taskSelector" (list . "redis") -}}
{{- $tls := include "holdfast.tlsSecret" . -}}
{{- if and $tls (not .Values.tls.certManager.enabled) (not $gateway.tlsSecretName) -}}
{{- fail "redisGateway.tlsSecretName is missing: with tls.secretName, the gateway needs a certificate of its own" -}}
{{- else if and $gateway.tlsSecretName (not $tls) -}}
{{- fail "redisGateway.tlsSecretName needs TLS on the nodes: set tls.secretName or tls.certManager.enabled" -}}
{{- end -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "holdfast.metadata" (list . "-redis") | nindent 2 }}
spec:
  replicas: {{ $gateway.replicas | default 2 }}
  # A gateway stops only when its replacement has been ready for long enough to receive traffic on every machine.
  minReadySeconds: 5
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  template:
    metadata:
      {{- include "holdfast.taskMetadata" (list . "redis") | nindent 6 }}
    spec:
      {{- include "holdfast.taskPod" (list . (include "holdfast.serviceAccount" .)) | nindent 6 }}
      {{- with include "holdfast.priorityClass" . }}
      priorityClassName: {{ quote . }}
      {{- end }}
      terminationGracePeriodSeconds: 30 # covers --shutdown-delay and the commands in flight
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- $selector | nindent 14 }}
      containers:
        - name: gateway
          {{- include "holdfast.container" . | nindent 10 }}
          terminationMessagePolicy: FallbackToLogsOnError
          env:
            {{- include "holdfast.namespaceEnv" . | nindent 12 }}
            {{- if not $tls }}
            - {name: HOLDFAST_INSECURE, value: "true"} # as on the nodes
            {{- end }}
          args:
            - redis-gateway
            - --listen=:7424
            - --admin-listen=:7422
            - --log-format=json
            - --cluster-name={{ include "holdfast.clusterName" . }}
            - --endpoints={{ include "holdfast.ownEndpoints" (list . 7420) }}
            {{- if $tls }}
            - --tls-ca=/etc/holdfast/tls/ca.crt
            - --tls-cert=/etc/holdfast/tls/tls.crt
            - --tls-key=/etc/holdfast/tls/tls.key
            - --listen-tls-cert=/etc/holdfast/tls/tls.crt
            - --listen-tls-key=/etc/holdfast/tls/tls.key
            {{- if not (include "holdfast.accessSecret" .) }}
            {{- /* No secret is checked, so callers need a certificate, as the nodes' clients do. */}}
            - --listen-tls-ca=/etc/holdfast/tls/ca.crt
            - --share-identity
            {{- end }}
            {{- else }}
            - --plain-secrets
            {{- end }}
          ports:
            - {name: redis, containerPort: 7424}
            - {name: admin, containerPort: 7422}
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
            timeoutSeconds: 6
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            timeoutSeconds: 5
          resources:
            {{- toYaml ($gateway.resources | default dict) | nindent 12 }}
          {{- if $tls }}
          volumeMounts:
            - {name: tls, mountPath: /etc/holdfast/tls, readOnly: true}
      volumes:
        - name: tls
          secret:
            secretName: {{ $gateway.tlsSecretName | default $name | quote }}
            defaultMode: 288 # 0440
          {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "holdfast.metadata" (list . "-redis") | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow # no gateway is ready while the cluster is down, which must not block a drain
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "holdfast.metadata" (list . "-redis") | nindent 2 }}
spec:
  selector:
    {{- $selector | nindent 4 }}
  ports:
    - {name: redis, port: 7424, targetPort: redis}
{{- if and .Values.tls.certManager.enabled (not $gateway.tlsSecretName) }}
{{- $cm := .Values.tls.certManager }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "holdfast.metadata" (list . "-redis") | nindent 2 }}
spec:
  secretName: {{ $name }}
  commonName: {{ $name }}
  usages: [digital signature, server auth, client auth]
  duration: {{ $cm.duration }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  dnsNames:
    - {{ $name }}
    {{- range list "" ".svc" (printf ".svc.%s" .Values.clusterDomain) }}
    - {{ $name }}.{{ $.Release.Namespace }}{{ . }}
    {{- end }}
  issuerRef: {{ $cm.createCA | ternary (dict "name" (include "holdfast.name" .)) $cm.issuerRef | toJson }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "holdfast.metadata" (list . "-redis") | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- $selector | nindent 6 }}
  policyTypes: [Ingress]
  {{- $rules := list }}
  {{- range $port, $peers := dict "redis" .Values.networkPolicy.clients "admin" .Values.networkPolicy.monitoring }}
  {{- if $peers }}{{ $rules = append $rules (dict "ports" (list (dict "port" $port)) "from" $peers) }}{{ end }}
  {{- end }}
  ingress:
    {{- toYaml $rules | nindent 4 }}
{{- end }}
{{- end }}
