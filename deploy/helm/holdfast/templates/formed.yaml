{{- $recording := include "holdfast.recording" . -}}
{{- if eq $recording "afterLeader" "afterSync" -}}
{{- $suffix := include "holdfast.permissionSuffix" . -}}
{{- $otherSuffix := eq $suffix "-bootstrap" | ternary "-bootstrap-2" "-bootstrap" -}}
{{- if lookup "v1" "ConfigMap" .Release.Namespace (print (include "holdfast.name" .) $otherSuffix) -}}
# Deletes the permission of an earlier StatefulSet, so that the next one finds that name free. Helm deletes whatever
# has a hook's name, and then the hook.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "holdfast.metadata" (list . $otherSuffix) | nindent 2 }}
  annotations:
    {{- include "holdfast.checkSupport" . | nindent 4 }}
---
{{ end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "holdfast.metadata" (list . $suffix) | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade # which Argo CD runs as PreSync
    helm.sh/hook-weight: "1" # after the check, so that a refused release leaves no permission
data:
  ONLY: "false" # with the nodes' prefix, HOLDFAST_JOIN_ONLY
---
{{ end -}}
{{- if $recording -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "holdfast.metadata" (list . "-formed") | nindent 2 }}
  annotations:
    {{- if eq $recording "afterSync" }}
    argocd.argoproj.io/hook: PostSync
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/hook: post-install # for --no-hooks, and for other tools that know Helm's hooks
    {{- else }}
    helm.sh/hook: {{ eq $recording "atOnce" | ternary "pre-install,pre-upgrade" "post-install,post-upgrade" }}
    helm.sh/hook-weight: "1"
    {{- end }}
data:
  ONLY: "true" # with the nodes' prefix, HOLDFAST_JOIN_ONLY
{{- end }}
{{- if eq $recording "afterLeader" }}
---
# Ends when the cluster has a leader. Helm's --timeout bounds the wait.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "holdfast.metadata" (list . "-await-leader" (include "holdfast.taskSelector" (list . "check") | fromYaml)) | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 2
  activeDeadlineSeconds: 3600
  ttlSecondsAfterFinished: 3600 # Helm leaves the hook behind if it is interrupted
  template:
    metadata:
      {{- include "holdfast.taskMetadata" (list . "check") | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- include "holdfast.statusPod" (list . "leader" "1h" 0) | nindent 6 }}
{{- end }}
