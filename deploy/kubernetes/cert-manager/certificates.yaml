# A dedicated CA for this cluster. Do not use a shared CA: any certificate it signs can acquire locks.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: holdfast-root
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: holdfast-ca
spec:
  isCA: true
  commonName: holdfast
  secretName: holdfast-ca
  duration: 87600h
  # Keep the key on renewal. cert-manager does not reissue the certificates that a CA has signed when it
  # renews the CA, so a new key would invalidate them.
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Never
  issuerRef:
    name: holdfast-root
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: holdfast
spec:
  ca:
    secretName: holdfast-ca
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: holdfast-nodes
spec:
  secretName: holdfast-nodes
  commonName: holdfast-nodes # the identity of commands that run in the pods
  # A node uses the same certificate as a server and as a client of its peers.
  usages: [digital signature, server auth, client auth]
  duration: 2160h
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  dnsNames:
    - localhost
    # Both Services and the pods, in each form that cluster DNS resolves.
    - holdfast
    - holdfast.holdfast
    - holdfast.holdfast.svc
    - holdfast.holdfast.svc.cluster.local
    - holdfast-peers
    - holdfast-peers.holdfast
    - holdfast-peers.holdfast.svc
    - holdfast-peers.holdfast.svc.cluster.local
    - "*.holdfast-peers.holdfast"
    - "*.holdfast-peers.holdfast.svc"
    - "*.holdfast-peers.holdfast.svc.cluster.local"
    - holdfast-0.holdfast-peers
    - holdfast-1.holdfast-peers
    - holdfast-2.holdfast-peers
    - holdfast-3.holdfast-peers
    - holdfast-4.holdfast-peers
  ipAddresses: [127.0.0.1]
  issuerRef:
    name: holdfast
---
# A client certificate. The common name is the client's identity.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: holdfast-client-ops
spec:
  secretName: holdfast-client-ops
  commonName: ops
  usages: [digital signature, client auth]
  duration: 2160h
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  issuerRef:
    name: holdfast
