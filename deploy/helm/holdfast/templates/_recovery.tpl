{{/* The Unix time of a no-grants-until, in any form that a node accepts. It is 0 for any other text. */}}
{{- define "holdfast.unixTime" -}}
{{- $text := . | default "" | upper | replace "UTC" "Z" | replace "T" "" | nospace -}}
{{- $seconds := 0 -}}
{{- range $clock := list "15:04:05" "15:04" -}}
{{- range $zone := list "Z07:00" "Z0700" "Z07" -}}
{{- $seconds = toDate (print "2006-01-02" $clock $zone) $text | unixEpoch | max $seconds -}}
{{- end -}}
{{- end -}}
{{ $seconds }}
{{- end }}

{{/*
What this upgrade does to the pause, in JSON:

  until      the end of the running release's pause; empty if there is none, or if it is over by Helm's clock
  shortened  the next values end that pause sooner
  refused    they do so without a new time, and the running release guards its pause
  guard      the next value of the StatefulSet's annotation holdfast/pauses; empty for no guard

Values from before a recovery lack guardPause too, so the annotation turns the guard on, and stays while the pause lasts.
They may still have the time of an earlier pause, so it lists the Unix times that the release has had.
*/}}
{{- define "holdfast.pause" -}}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "holdfast.name" .) -}}
{{- $node := include "holdfast.nodeContainer" (dig "spec" "template" "spec" dict $live) | fromJson -}}
{{- $env := include "holdfast.envMap" $node.env | fromJson -}}
{{- $nextEnv := include "holdfast.env" . | fromYamlArray | include "holdfast.envMap" | fromJson -}}
{{- $end := include "holdfast.unixTime" $env.HOLDFAST_NO_GRANTS_UNTIL -}}
{{- $nextEnd := include "holdfast.unixTime" $nextEnv.HOLDFAST_NO_GRANTS_UNTIL -}}
{{- $known := dig "metadata" "annotations" "holdfast/pauses" "" $live | splitList "," | compact -}}

{{- $paused := gt (int64 $end) (now | unixEpoch | int64) -}}
{{- $guarded := and $paused (not (empty $known)) -}}
{{- $shortened := and $paused (lt (int64 $nextEnd) (int64 $end)) -}}
{{- $stale := or (empty $nextEnv.HOLDFAST_NO_GRANTS_UNTIL) (has $nextEnd $known) -}}

{{- $pause := dict "shortened" $shortened "refused" (and $guarded $shortened $stale) -}}
{{- if $paused -}}
{{- $_ := set $pause "until" $env.HOLDFAST_NO_GRANTS_UNTIL -}}
{{- end -}}
{{- if or .Values.guardPause $guarded -}}
{{- $_ := without (concat $known (list $end $nextEnd)) "0" | uniq | join "," | set $pause "guard" -}}
{{- end -}}
{{ toJson $pause }}
{{- end }}

{{/* The settings of a recovery that the running release still needs, as --set takes them. Takes (list ENV PAUSE). */}}
{{- define "holdfast.recoverySettings" -}}
{{- $env := first . -}}
{{- $settings := list -}}
{{- range $flag, $value := dict "data-dir" $env.HOLDFAST_DATA_DIR "join-only" $env.HOLDFAST_JOIN_ONLY "no-grants-until" (last .).until -}}
{{- if $value -}}
{{- $settings = append $settings (printf "settings.%s=%s" $flag $value) -}}
{{- end -}}
{{- end -}}
{{ join "," $settings }}
{{- end }}
