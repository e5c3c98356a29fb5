{{/* The settings of a recovery that the running release still needs, as --set takes them. Takes its environment. */}}
{{- define "holdfast.recoverySettings" -}}
{{- $settings := list -}}
{{- range $flag, $value := dict "data-dir" .HOLDFAST_DATA_DIR "join-only" .HOLDFAST_JOIN_ONLY -}}
{{- if $value -}}
{{- $settings = append $settings (printf "settings.%s=%s" $flag $value) -}}
{{- end -}}
{{- end -}}
{{ join "," $settings }}
{{- end }}
