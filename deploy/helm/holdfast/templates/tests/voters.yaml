{{- if include "holdfast.connected" . -}}
{{- $credentials := include "holdfast.adminTLS" . -}}
# Fails unless each pod is a healthy voter and there is no other voter.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "holdfast.name" . }}-test-voters
  namespace: {{ quote .Release.Namespace }}
  labels:
    {{- include "holdfast.taskLabels" (list . "check") | nindent 4 }}
  annotations:
    {{- with include "holdfast.taskAnnotations" (list . "check") }}
    {{- . | nindent 4 }}
    {{- end }}
    helm.sh/hook: test
    helm.sh/hook-weight: "1"
    helm.sh/hook-delete-policy: before-hook-creation # the pod stays for "helm test --logs"
spec:
  restartPolicy: Never
  activeDeadlineSeconds: 120
  {{- include "holdfast.taskPod" (list . (include "holdfast.serviceAccount" .)) | nindent 2 }}
  containers:
    - name: voters
      {{- include "holdfast.container" . | nindent 6 }}
      terminationMessagePolicy: FallbackToLogsOnError
      args: [status, --wait, 30s]
      env:
        - name: HOLDFAST_EXPECT_VOTERS # not a flag, which an earlier image would reject
          value: "{{ .Values.replicas }}"
        - name: HOLDFAST_CLUSTER_NAME
          value: {{ include "holdfast.clusterName" . | quote }}
        - name: HOLDFAST_ADMIN_ENDPOINTS
          value: {{ include "holdfast.endpoints" (list . 7422) }}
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
