# A pod from which "holdfast drill" can reach and delete the nodes of the Helm release "locks". See "On Kubernetes" in
# docs/drills.md.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: holdfast-drill
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: holdfast-drill
rules:
  - apiGroups: [""]
    resources: [pods]
    resourceNames: [locks-holdfast-0, locks-holdfast-1, locks-holdfast-2]
    verbs: [get, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: holdfast-drill
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: holdfast-drill}
subjects:
  - {kind: ServiceAccount, name: holdfast-drill}
---
apiVersion: v1
kind: Pod
metadata:
  name: holdfast-drill
  labels:
    app.kubernetes.io/name: holdfast-drill
spec:
  serviceAccountName: holdfast-drill
  restartPolicy: Never
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: drill
      image: busybox:1.37
      command:
        - sh
        - -c
        - |
          # ./drill is "holdfast drill", with TLS only if the Secret exists.
          cat >drill <<'EOF'
          #!/bin/sh
          [ -e /tls/tls.crt ] || [ -e /tls/ca.crt ] || unset HOLDFAST_TLS_CA HOLDFAST_TLS_CERT HOLDFAST_TLS_KEY
          exec ./holdfast drill "$@"
          EOF
          chmod +x drill
          # Process 1 ignores SIGTERM unless it has a handler, and "kubectl delete" would wait 30 s for it.
          trap 'exit 0' TERM
          sleep 14400 & wait
      workingDir: /drill
      env:
        - {name: HOME, value: /drill}
        - {name: HOLDFAST_TLS_CA, value: /tls/ca.crt}
        - {name: HOLDFAST_TLS_CERT, value: /tls/tls.crt}
        - {name: HOLDFAST_TLS_KEY, value: /tls/tls.key}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - {name: drill, mountPath: /drill}
        - {name: tls, mountPath: /tls, readOnly: true}
  volumes:
    - name: drill
      emptyDir: {}
    - name: tls
      secret: {secretName: ops-tls, optional: true} # the operator's certificate
