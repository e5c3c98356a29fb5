{{/* A scalar as text. toString would print a large number from a values file as 1e+06. */}}
{{- define "holdfast.text" -}}
{{ if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}

{{- define "holdfast.image" -}}
{{- with .Values.image -}}
{{ .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ include "holdfast.text" (.tag | default $.Chart.AppVersion) }}{{ end }}
{{- end -}}
{{- end }}

{{/* The fields that all pods share. With holdfast.container, they pass Pod Security "restricted". */}}
{{- define "holdfast.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- range $field, $value := dict "securityContext" .Values.podSecurityContext "imagePullSecrets" .Values.imagePullSecrets "nodeSelector" .Values.nodeSelector "tolerations" .Values.tolerations }}
{{- with $value }}
{{ $field }}:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{/* holdfast.pod for a pod other than a node. Takes (list $ SERVICE-ACCOUNT). */}}
{{- define "holdfast.taskPod" -}}
{{- $ := first . -}}
{{ include "holdfast.pod" $ }}
{{- with last . }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with ($.Values.affinity | default dict).nodeAffinity }}
affinity:
  nodeAffinity:
    {{- toYaml . | nindent 4 }}
{{- end }}
{{- end }}

{{/* The nodes' affinity: that of the values, and a term that keeps the nodes apart. */}}
{{- define "holdfast.affinity" -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "holdfast.selector" . | fromYaml)) -}}
{{- $kind := "requiredDuringSchedulingIgnoredDuringExecution" -}}
{{- if eq .Values.antiAffinity "soft" -}}
{{- $kind = "preferredDuringSchedulingIgnoredDuringExecution" -}}
{{- $term = dict "weight" 100 "podAffinityTerm" $term -}}
{{- end -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) -}}
{{- $apart := $affinity.podAntiAffinity | default dict -}}
{{- $_ := set $apart $kind (prepend (get $apart $kind | default list) $term) -}}
{{ set $affinity "podAntiAffinity" $apart | toYaml }}
{{- end }}

{{- define "holdfast.container" -}}
image: {{ include "holdfast.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* The spec of a claim. Takes a map with className and size. */}}
{{- define "holdfast.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ eq . "-" | ternary "" . | quote }}
{{- end }}
resources:
  requests:
    storage: {{ include "holdfast.text" .size | quote }}
{{- end }}
