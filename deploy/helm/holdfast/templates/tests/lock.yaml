{{- /* Other tools would create a test's pod as an ordinary object, which no later change could update. */ -}}
{{- if include "holdfast.connected" . -}}
{{- $credentials := or (include "holdfast.tlsSecret" .) (include "holdfast.accessSecret" .) -}}
# Acquires a lock, runs a command under it and releases it.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "holdfast.name" . }}-test
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "holdfast.taskLabels" (list . "test") | nindent 4 }}
  annotations:
    {{- with include "holdfast.taskAnnotations" (list . "test") }}
    {{- . | nindent 4 }}
    {{- end }}
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation # the pod stays for "helm test --logs"
spec:
  # A network plugin can take seconds to admit a new pod's address, which a restarted container keeps.
  restartPolicy: OnFailure
  activeDeadlineSeconds: 120
  {{- include "holdfast.taskPod" (list . (include "holdfast.serviceAccount" .)) | nindent 2 }}
  containers:
    - name: lock
      {{- include "holdfast.container" . | nindent 6 }}
      terminationMessagePolicy: FallbackToLogsOnError
      args: [lock, helm-test, --wait, 30s, --, /holdfast, query, helm-test]
      env:
        - name: HOLDFAST_CLUSTER_NAME
          value: {{ include "holdfast.clusterName" . | quote }}
        - name: HOLDFAST_ENDPOINTS
          value: {{ include "holdfast.endpoints" (list . 7420) }}
        {{- if $credentials }}
        {{- include "holdfast.operatorEnv" . | nindent 8 }}
        {{- end }}
      resources:
        {{- include "holdfast.checkResources" $ | nindent 8 }}
      {{- if $credentials }}
      volumeMounts:
        {{- include "holdfast.operatorMount" . | nindent 8 }}
  volumes:
    {{- include "holdfast.operatorVolume" . | nindent 4 }}
      {{- end }}
{{- end }}
