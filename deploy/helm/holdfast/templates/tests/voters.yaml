{{- if include "holdfast.connected" . -}}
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
  {{- include "holdfast.statusPod" (list . "voters" "30s" .Values.replicas) | nindent 2 }}
{{- end }}
