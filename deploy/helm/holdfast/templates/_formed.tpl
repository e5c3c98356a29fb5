{{/*
The nodes import join-only from two ConfigMaps:

  NAME-bootstrap  the permission to form a cluster without "holdfast init"
  NAME-formed     the record that the cluster has formed. It overrides the permission, so pods that have all lost their
                  volumes form no second cluster.

Both are hooks and no part of a revision: the record's creation restarts no pod, and neither a rollback nor an uninstall
removes them. A permission comes only from a run that is also to create the record. A run that skips hooks creates neither,
so its nodes wait for "holdfast init".

An earlier StatefulSet may have left its permission behind without a record, as after an install whose wait has failed. A new
StatefulSet then imports NAME-bootstrap-2 instead, and the names alternate. A post-delete hook could not delete the permission:
it would need the same name as the hook that creates it, and Helm 4 passes both to a post-renderer such as Flux's, where
Kustomize rejects the duplicate.
*/}}

{{/* Not empty if the StatefulSet exists. .Release.IsInstall does not tell: a parent chart's upgrade can add this chart. */}}
{{- define "holdfast.isDeployed" -}}
{{ if lookup "apps/v1" "StatefulSet" .Release.Namespace (include "holdfast.name" .) }}true{{ end }}
{{- end }}

{{/* Not empty if the renderer passes the kinds that Kubernetes serves. Argo CD does, and plain "helm template" does not. */}}
{{- define "holdfast.knowsKinds" -}}
{{ if .Capabilities.APIVersions.Has "apps/v1/StatefulSet" }}true{{ end }}
{{- end }}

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
When this run creates the record, or nothing. A record that came before the cluster would keep it from ever forming.

  afterLeader  for a new StatefulSet, once a Job has seen a leader. One with join-only may precede a recovery, and has no
               leader to wait for.
  atOnce       for an existing StatefulSet, if a pod is ready. Nothing waits, because this run may repair a cluster that is down.
  afterSync    for Argo CD, which cannot look anything up, once the pods are ready. The output of plain "helm template"
               may be applied all at once, so it has no record.
*/}}
{{- define "holdfast.recording" -}}
{{- $isLeftToChart := not (include "holdfast.setsJoinOnly" .) -}}
{{- if not (include "holdfast.connected" .) -}}
{{ if and $isLeftToChart (include "holdfast.knowsKinds" .) }}afterSync{{ end }}
{{- else if include "holdfast.isRecorded" . -}}
{{- else if not (include "holdfast.isDeployed" .) -}}
{{ if and $isLeftToChart (dig "enabled" true (.Values.check | default dict)) }}afterLeader{{ end }}
{{- else if include "holdfast.readyPods" . | fromJson -}}
atOnce
{{- end -}}
{{- end }}

{{/*
What follows NAME in the name of the nodes' permission, or nothing if they import none. A change would restart the pods, so
an existing StatefulSet keeps its own. Plain "helm template" never has a permission.
*/}}
{{- define "holdfast.permissionSuffix" -}}
{{- $name := include "holdfast.name" . -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- if $set -}}
{{- $node := include "holdfast.nodeContainer" $set.spec.template.spec | fromJson -}}
{{- range list "-bootstrap" "-bootstrap-2" -}}
{{ if toJson $node.envFrom | contains (print $name . | quote) }}{{ . }}{{ end }}
{{- end -}}
{{- else if lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-bootstrap" $name) -}}
-bootstrap-2
{{- else if or (include "holdfast.connected" .) (include "holdfast.knowsKinds" .) -}}
-bootstrap
{{- end -}}
{{- end }}

{{/* The nodes' envFrom, in which the last source wins. A change would restart the pods, so the list depends on no value. */}}
{{- define "holdfast.joinOnlySources" -}}
{{- $name := include "holdfast.name" . -}}
{{- with include "holdfast.permissionSuffix" . -}}
- prefix: HOLDFAST_JOIN_
  configMapRef: {name: {{ $name }}{{ . }}, optional: true}
{{ end -}}
- prefix: HOLDFAST_JOIN_
  configMapRef: {name: {{ $name }}-formed, optional: true}
{{- end }}

{{/* Refuses a new StatefulSet whose pods would wait forever for a cluster that has no volume left. */}}
{{- define "holdfast.checkFormed" -}}
{{- $name := include "holdfast.name" . -}}
{{- $ns := .Release.Namespace -}}
{{- if and (not (include "holdfast.isDeployed" .)) (include "holdfast.isRecorded" .) (not (include "holdfast.setsJoinOnly" .)) -}}
{{- $hasClaim := false -}}
{{- range until 5 -}}
{{- if lookup "v1" "PersistentVolumeClaim" $ns (printf "data-%s-%d" $name .) }}{{ $hasClaim = true }}{{ end -}}
{{- end -}}
{{- if not $hasClaim -}}
{{- fail (printf "a cluster has formed under this name, but its claims are gone, and a new one would grant the keys that jobs still hold. To recover it, set settings.join-only=true, install without --wait, and follow docs/kubernetes-recovery.md. To start over without its locks, stop those jobs, and run \"kubectl -n %s delete configmap/%s-formed\"" $ns $name) -}}
{{- end -}}
{{- end -}}
{{- end }}
