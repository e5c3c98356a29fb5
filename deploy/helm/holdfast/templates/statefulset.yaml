{{- include "holdfast.checkAliases" . -}}
{{- include "holdfast.checkValues" . -}}
{{- include "holdfast.checkUpgrade" . -}}
{{- include "holdfast.checkFormed" . -}}
{{- include "holdfast.checkExposure" . -}}
{{- $pod := include "holdfast.nodePod" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "holdfast.metadata" (list . "") | nindent 2 }}
  annotations:
    checksum/pods: {{ sha256sum $pod | quote }} # tells the next upgrade's check whether pods will restart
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
    {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    # Kubernetes adds apiVersion and kind. Without them here, Argo CD's server-side apply is never in sync.
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        {{- include "holdfast.claim" .Values.storage | nindent 8 }}
