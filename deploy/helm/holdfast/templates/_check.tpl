{{/*
The environment, mounts and volumes of the check: those of the first node, as far as they exist before the
release is applied. Takes (list $ RESTARTS).
*/}}
{{- define "holdfast.checkInputs" -}}
{{- $ := first . -}}
{{- $name := include "holdfast.name" $ -}}
{{- $ns := $.Release.Namespace -}}
{{- $tls := include "holdfast.tlsSecret" $ -}}
{{- $access := ternary (printf "%s-check" $name) $.Values.access.secretName (not (empty $.Values.access.clients)) -}}
{{- $volumes := list -}}
{{- $tlsSettings := "HOLDFAST_(CLIENT|PEER|ADMIN)_TLS_.*" -}}
{{- $unchecked := list "HOLDFAST_NODE_ID" "POD_INDEX" "HOLDFAST_ADMIN_ENDPOINTS" -}}

{{- /* A Secret may come with the release: cert-manager's always, and one of a parent chart at the install. */ -}}
{{- $install := and (include "holdfast.connected" $) (not (include "holdfast.isDeployed" $)) -}}
{{- if $tls -}}
{{- if and $.Values.tls.secretName (or (not $install) (lookup "v1" "Secret" $ns $tls)) -}}
{{- $volumes = concat $volumes (include "holdfast.tlsVolume" $tls | fromYamlArray) -}}
{{- else -}}
{{- $unchecked = concat $unchecked (list $tlsSettings "HOLDFAST_CLIENT_CERT_OR_SECRET") -}}
{{- end -}}
{{- end -}}
{{- if $access -}}
{{- if or $.Values.access.clients (not $install) (lookup "v1" "Secret" $ns $access) -}}
{{- $volumes = concat $volumes (include "holdfast.accessVolume" $access | fromYamlArray) -}}
{{- else -}}
{{- $unchecked = concat $unchecked (list "HOLDFAST_ACCESS_FILE" "HOLDFAST_CLIENT_CERT_OR_SECRET") -}}
{{- end -}}
{{- end -}}

{{- $nodes := list -}}
{{- range until (int $.Values.replicas) -}}
{{- $nodes = append $nodes (printf "%s-%d" $name .) -}}
{{- end -}}
{{- $env := list
  (dict "name" "HOLDFAST_NODE_ID" "value" (first $nodes))
  (dict "name" "POD_INDEX" "value" "0")
  (dict "name" "HOLDFAST_ADMIN_ENDPOINTS" "value" (include "holdfast.endpoints" (list $ 5 7422)))
  (dict "name" "HOLDFAST_ROLLOUT_NODES" "value" (join "," $nodes))
  (dict "name" "HOLDFAST_ROLLOUT_RESTARTS" "value" (toString (last .)))
-}}
{{- /* Without the certificates, the settings would look like those of an open node. The check opens no port. */ -}}
{{- if has $tlsSettings $unchecked -}}
{{- $env = append $env (dict "name" "HOLDFAST_INSECURE" "value" "true") -}}
{{- $unchecked = append $unchecked "HOLDFAST_INSECURE" -}}
{{- end -}}
{{- /* The running nodes may require a certificate, also if the next ones do not. */ -}}
{{- if $tls -}}
{{- $volumes = concat $volumes (include "holdfast.operatorVolume" $ | fromYamlArray) -}}
{{- $env = concat $env (include "holdfast.operatorEnv" $ | fromYamlArray) -}}
{{- $unchecked = append $unchecked "HOLDFAST_TLS_(CA|CERT|KEY)" -}}
{{- end -}}
{{- range include "holdfast.env" $ | fromYamlArray -}}
{{- if not (regexMatch (printf "^(%s)$" (join "|" $unchecked)) .name) -}}
{{- $env = append $env . -}}
{{- end -}}
{{- end -}}

{{- /* With optional volumes, a missing Secret is an error message and not a pod that never starts. */ -}}
{{- $mounts := list -}}
{{- range $volumes -}}
{{- $_ := set .secret "optional" true -}}
{{- $mounts = append $mounts (dict "name" .name "mountPath" (printf "/etc/holdfast/%s" .name) "readOnly" true) -}}
{{- end -}}
{{ dict "env" $env "mounts" $mounts "volumes" $volumes | toYaml }}
{{- end }}

{{/*
The Job that checks a release. Takes (list $ RESTARTS). No hook may run at a rollback: if one fails, for whatever
reason, Helm leaves the release in pending-rollback and refuses every upgrade.
*/}}
{{- define "holdfast.checkJob" -}}
{{- $ := first . -}}
{{- $spec := include "holdfast.checkJobSpec" . -}}
{{- /* A Job cannot be changed, and "kubectl apply" does not delete hooks, so the name follows the contents. */ -}}
{{- $hash := print $spec (include "holdfast.accessFile" $) | sha256sum | trunc 7 -}}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "holdfast.metadata" (list $ (printf "-check-%s" $hash) (include "holdfast.taskSelector" (list $ "check") | fromYaml)) | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  {{- $spec | nindent 2 }}
{{- end }}

{{/* Takes (list $ RESTARTS). */}}
{{- define "holdfast.checkJobSpec" -}}
{{- $ := first . -}}
{{- $inputs := include "holdfast.checkInputs" . | fromYaml -}}
{{- $account := $.Values.serviceAccount | default dict -}}
backoffLimit: 0
activeDeadlineSeconds: 240 # ends the wait for an image that does not exist before Helm's timeout does
ttlSecondsAfterFinished: 3600
template:
  metadata:
    {{- include "holdfast.taskMetadata" (list $ "check") | nindent 4 }}
  spec:
    restartPolicy: Never
    {{- /* An account that the chart creates may not exist yet. */}}
    {{- include "holdfast.taskPod" (list $ (and (not $account.create) $account.name)) | nindent 4 }}
    containers:
      - name: holdfast
        {{- include "holdfast.container" $ | nindent 8 }}
        terminationMessagePolicy: FallbackToLogsOnError
        args:
          - serve
          - --check-config
        env:
          {{- toYaml $inputs.env | nindent 10 }}
        resources:
          {{- include "holdfast.checkResources" $ | nindent 10 }}
        {{- with $inputs.mounts }}
        volumeMounts:
          {{- toYaml . | nindent 10 }}
        {{- end }}
    {{- with $inputs.volumes }}
    volumes:
      {{- toYaml . | nindent 6 }}
    {{- end }}
{{- end }}

{{/* The annotations of an object that the check's Job needs. */}}
{{- define "holdfast.checkSupport" -}}
helm.sh/hook: pre-install,pre-upgrade
helm.sh/hook-weight: "-1"
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded,hook-failed
{{- end }}

{{/* The resources of the check and the tests. The default is repeated for "helm upgrade --reuse-values". */}}
{{- define "holdfast.checkResources" -}}
{{- $default := dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (dict "memory" "128Mi") -}}
{{ (.Values.check | default dict).resources | default $default | toYaml }}
{{- end }}

{{/* The fields of a pod that runs "holdfast status". Takes (list $ CONTAINER WAIT VOTERS), with 0 voters for any number. */}}
{{- define "holdfast.statusPod" -}}
{{- $ := first . -}}
{{- $credentials := include "holdfast.adminTLS" $ -}}
{{ include "holdfast.taskPod" (list $ (include "holdfast.serviceAccount" $)) }}
containers:
  - name: {{ index . 1 }}
    {{- include "holdfast.container" $ | nindent 4 }}
    terminationMessagePolicy: FallbackToLogsOnError
    args: [status, --wait, {{ index . 2 }}]
    env:
      - name: HOLDFAST_EXPECT_VOTERS
        value: "{{ last . }}"
      - name: HOLDFAST_CLUSTER_NAME
        value: {{ include "holdfast.clusterName" $ | quote }}
      - name: HOLDFAST_ADMIN_ENDPOINTS
        value: {{ include "holdfast.endpoints" (list $ 7422) }}
      {{- if $credentials }}
      {{- include "holdfast.operatorEnv" $ | nindent 6 }}
      {{- end }}
    resources:
      {{- include "holdfast.checkResources" $ | nindent 6 }}
    {{- if $credentials }}
    volumeMounts:
      {{- include "holdfast.operatorMount" $ | nindent 6 }}
volumes:
  {{- include "holdfast.operatorVolume" $ | nindent 2 }}
    {{- end }}
{{- end }}
