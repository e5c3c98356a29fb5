{{/*
The ConfigMap NAME-formed records that the cluster has formed. The nodes import join-only from it, so pods that have all
lost their volumes form no second cluster. It is a hook and no part of a revision: its creation restarts no pod, and
neither a rollback nor an uninstall removes it.
*/}}

{{/* Not empty if the record exists. */}}
{{- define "holdfast.isRecorded" -}}
{{ if lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-formed" (include "holdfast.name" .)) }}true{{ end }}
{{- end }}

{{/* Not empty if the values decide on join-only themselves. A variable under env overrides an imported one. */}}
{{- define "holdfast.setsJoinOnly" -}}
{{- $env := include "holdfast.env" . | fromYamlArray | include "holdfast.envMap" | fromJson -}}
{{ if hasKey $env "HOLDFAST_JOIN_ONLY" }}true{{ end }}
{{- end }}

{{/*
The hook that creates the record, or nothing. A record that came before the cluster would keep it from ever forming.

  post-install  after a Job has seen a leader. An install with join-only may precede a recovery, and has no leader to wait for.
  pre-upgrade   if a pod is ready. An upgrade never waits, because it may be the repair of a cluster that is down.
  PostSync      for Argo CD, which runs it once the pods are ready. Like plain "helm template", whose output may be applied
                all at once, Argo CD cannot look anything up. Unlike it, Argo CD passes the kinds that Kubernetes serves.
*/}}
{{- define "holdfast.recordingHook" -}}
{{- if not (include "holdfast.connected" .) -}}
{{ if and (.Capabilities.APIVersions.Has "apps/v1/StatefulSet") (not (include "holdfast.setsJoinOnly" .)) }}PostSync{{ end }}
{{- else if include "holdfast.isRecorded" . -}}
{{- else if .Release.IsInstall -}}
{{ if not (include "holdfast.setsJoinOnly" .) }}post-install{{ end }}
{{- else if include "holdfast.readyPods" . | fromJson -}}
pre-upgrade
{{- end -}}
{{- end }}

{{/* Refuses an install whose pods would wait forever for a cluster that has no volume left. */}}
{{- define "holdfast.checkFormed" -}}
{{- $name := include "holdfast.name" . -}}
{{- $ns := .Release.Namespace -}}
{{- if and .Release.IsInstall (include "holdfast.isRecorded" .) (not (include "holdfast.setsJoinOnly" .)) -}}
{{- $hasClaim := false -}}
{{- range until 5 -}}
{{- if lookup "v1" "PersistentVolumeClaim" $ns (printf "data-%s-%d" $name .) }}{{ $hasClaim = true }}{{ end -}}
{{- end -}}
{{- if not $hasClaim -}}
{{- fail (printf "a cluster has formed under this name, but its claims are gone, and a new one would grant the keys that jobs still hold. To recover it, set settings.join-only=true, install without --wait, and follow docs/kubernetes-recovery.md. To start over without its locks, stop those jobs, and run \"kubectl -n %s delete configmap %s-formed\"" $ns $name) -}}
{{- end -}}
{{- end -}}
{{- end }}
