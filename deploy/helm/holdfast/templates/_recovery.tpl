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
Refuses to lose a pause that release 0.19 took from no-grants-until. Takes the running and the next value of that setting.
The chart cannot see a stored pause, so a time of the last hour stands for the operator's word that there is one. An older
time may come from outdated values.
*/}}
{{- define "holdfast.checkNoGrantsUntil" -}}
{{- $now := now | unixEpoch | int64 -}}
{{- $running := include "holdfast.unixTime" (first .) | int64 -}}
{{- $next := include "holdfast.unixTime" (last .) | int64 -}}
{{- $isConfirmed := and (le $next $now) (gt $next (sub $now 3600)) -}}
{{- $left := sub (max $running $next) $now -}}
{{- if and (gt $left 0) (not $isConfirmed) -}}
{{- $minutes := add (div $left 60) 1 -}}
{{- $maxPauseMinutes := mul 30 24 60 -}}
{{- fail (printf "no-grants-until is %d min away, but that setting no longer pauses grants: run \"/holdfast pause %dm\" in a pod, unless \"/holdfast status\" shows a longer pause. Then upgrade with settings.no-grants-until=%s. A later upgrade can remove the setting. If the cluster has no leader, keep the setting, and use the chart and the image of release 0.19 until it has one: see \"Restart all pods\" in the manual, or run \"holdfast recover-pods\" if volumes are lost" $minutes (min $minutes $maxPauseMinutes) (dateInZone "2006-01-02T15:04:05Z" $now "UTC")) -}}
{{- end -}}
{{- end }}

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
