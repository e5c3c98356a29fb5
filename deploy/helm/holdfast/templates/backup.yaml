{{- define "holdfast.backupJob" -}}
{{- $access := include "holdfast.accessSecret" . -}}
{{- $memberSecret := include "holdfast.backupMemberSecret" . -}}
template:
  metadata:
    {{- include "holdfast.taskMetadata" (list . "backup") | nindent 4 }}
  spec:
    # A network plugin can take seconds to admit a new pod's address. So the command retries until
    # --timeout, and a failed container restarts in the same pod, which keeps its address.
    restartPolicy: OnFailure
    {{- include "holdfast.taskPod" (list . (include "holdfast.serviceAccount" .)) | nindent 4 }}
    containers:
      - name: save
        {{- include "holdfast.container" . | nindent 8 }}
        terminationMessagePolicy: FallbackToLogsOnError
        args: [snapshot, save, /backup, --keep, "{{ int .Values.backup.keep }}", --timeout, 2m]
        env:
          {{- include "holdfast.namespaceEnv" . | nindent 10 }}
          - name: HOLDFAST_CLUSTER_NAME
            value: {{ include "holdfast.clusterName" . | quote }}
          - name: HOLDFAST_ADMIN_ENDPOINTS
            value: {{ include "holdfast.ownEndpoints" (list . 7422) }}
          {{- if $access }}
          {{- include "holdfast.operatorEnv" . | nindent 10 }}
          {{- else if $memberSecret }}
          - {name: HOLDFAST_TLS_CA, value: /etc/holdfast/tls/ca.pem}
          - {name: HOLDFAST_TLS_CERT, value: /etc/holdfast/tls/node.pem}
          - {name: HOLDFAST_TLS_KEY, value: /etc/holdfast/tls/node-key.pem}
          {{- end }}
        resources:
          {{- toYaml .Values.backup.resources | nindent 10 }}
        volumeMounts:
          - {name: backup, mountPath: /backup}
          {{- if $access }}
          {{- include "holdfast.operatorMount" . | nindent 10 }}
          {{- else if $memberSecret }}
          - {name: tls, mountPath: /etc/holdfast/tls, readOnly: true}
          {{- end }}
    volumes:
      - name: backup
        persistentVolumeClaim:
          claimName: {{ .Values.backup.storage.existingClaim | default (printf "%s-backup" (include "holdfast.name" .)) | quote }}
      {{- if $access }}
      {{- include "holdfast.operatorVolume" . | nindent 6 }}
      {{- else if $memberSecret }}
      {{- include "holdfast.tlsVolume" $memberSecret | nindent 6 }}
      {{- end }}
{{- end }}

{{- if .Values.backup.enabled -}}
{{- $job := include "holdfast.backupJob" . -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "holdfast.metadata" (list . "-backup") | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 900
      {{- $job | nindent 6 }}
{{- if not .Values.backup.storage.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "holdfast.metadata" (list . "-backup") | nindent 2 }}
  # Turning backups off removes this claim from the release. Each tool needs its own annotation.
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  {{- include "holdfast.claim" .Values.backup.storage | nindent 2 }}
---
# A backup now. Most storage classes bind a claim only when a pod uses it, and "helm --wait" waits for that.
# The name changes with the spec, because a Job cannot be changed, and with the revision, because a failed
# Job that stayed in the release would fail every later "helm upgrade --wait" of Helm 4. A hook in check.yaml
# finds this Job by its name.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "holdfast.metadata" (list . (printf "-backup-%s" (print .Release.Revision $job | sha256sum | trunc 7))) | nindent 2 }}
spec:
  # It starts with the rollout, and nodes that still have the previous TLS or access settings refuse it.
  # These retries outlast the deadline, because the kubelet's delay between them grows to five minutes.
  backoffLimit: 20
  activeDeadlineSeconds: 3600
  {{- $job | nindent 2 }}
{{- end }}
{{- end }}
