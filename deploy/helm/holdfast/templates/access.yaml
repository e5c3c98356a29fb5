{{- with .Values.access.clients -}}
apiVersion: v1
kind: Secret
metadata:
  {{- include "holdfast.metadata" (list $ "-access") | nindent 2 }}
data:
  access.yaml: {{ dict "clients" . | toYaml | b64enc }}
{{- end }}
