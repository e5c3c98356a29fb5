{{- $cm := .Values.tls.certManager -}}
{{- if $cm.enabled -}}
{{- $name := include "holdfast.name" . -}}
{{- $issuer := $cm.issuerRef -}}
{{- if $cm.createCA -}}
{{- $issuer = dict "name" $name "kind" "Issuer" "group" "cert-manager.io" -}}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "holdfast.metadata" (list . "-root") | nindent 2 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "holdfast.metadata" (list . "-ca") | nindent 2 }}
spec:
  isCA: true
  commonName: {{ quote $name }}
  secretName: {{ $name }}-ca
  duration: 87600h
  # Keep the key on renewal: cert-manager does not reissue the certificates that the CA has signed.
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Never}
  issuerRef:
    name: {{ $name }}-root
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  {{- include "holdfast.metadata" (list . "") | nindent 2 }}
spec:
  ca:
    secretName: {{ $name }}-ca
---
{{ end -}}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "holdfast.metadata" (list . "-nodes") | nindent 2 }}
spec:
  secretName: {{ include "holdfast.tlsSecret" . }}
  commonName: {{ $name }}-nodes
  # A node uses the same certificate as a server and as a client of its peers.
  usages: [digital signature, server auth, client auth]
  duration: {{ $cm.duration }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  dnsNames:
    {{- concat (include "holdfast.dnsNames" . | fromYamlArray) $cm.extraDnsNames | uniq | toYaml | nindent 4 }}
  ipAddresses: {{ concat (list "127.0.0.1" (include "holdfast.externalIP" .)) $cm.extraIpAddresses | compact | uniq | toJson }}
  issuerRef: {{ toJson $issuer }}
{{- if not .Values.operator.tlsSecretName }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "holdfast.metadata" (list . "-operator") | nindent 2 }}
spec:
  secretName: {{ include "holdfast.operatorTLSSecret" . }}
  commonName: {{ quote .Values.operator.name }}
  usages: [digital signature, client auth]
  duration: {{ $cm.duration }}
  privateKey: {algorithm: ECDSA, size: 256, rotationPolicy: Always}
  issuerRef: {{ toJson $issuer }}
{{- end }}
{{- end }}
