# Enables TLS on the client, HTTP and peer ports of compose.yaml. Create the certificates next to this file
# and make the node keys readable by the container user:
#
#   holdfast certs certs --clients ops --hosts localhost,127.0.0.1 --peers n1=n1:7421,n2=n2:7421,n3=n3:7421
#   sudo chown 65532 certs/n?-key.pem
#   docker compose -f compose.yaml -f tls.yaml up -d
#   docker compose exec n1 /holdfast init   # only for a new cluster
#   docker compose exec n1 /holdfast ping --tls-ca /tls/ca.pem --tls-cert /tls/node.pem --tls-key /tls/node-key.pem
#
# Each container mounts only the CA certificate and its own certificate and key. It keeps seeing the
# files it was started with, so to renew them, repeat the first two commands and restart one container
# at a time. Go on only once "docker compose exec n1 /holdfast healthcheck --ready" succeeds for it.
#
# The admin ports give an anonymous caller, such as this host, only the probes, metrics and status. Run other
# operator commands in a container, as in: docker compose exec n1 /holdfast top
#
#   CERTS   certificate directory (default ./certs)
x-tls: &tls
  HOLDFAST_INSECURE: "false"
  HOLDFAST_ADMIN_CHANGES: local
  HOLDFAST_ADMIN_ENDPOINTS: 127.0.0.1:7422 # a node treats only its own container as local
  HOLDFAST_CLIENT_TLS_CA: /tls/ca.pem
  HOLDFAST_CLIENT_TLS_CERT: /tls/node.pem
  HOLDFAST_CLIENT_TLS_KEY: /tls/node-key.pem
  HOLDFAST_PEER_TLS_CA: /tls/ca.pem
  HOLDFAST_PEER_TLS_CERT: /tls/node.pem
  HOLDFAST_PEER_TLS_KEY: /tls/node-key.pem

services:
  n1:
    environment: *tls
    volumes:
      - ${CERTS:-./certs}/ca.pem:/tls/ca.pem:ro
      - ${CERTS:-./certs}/n1.pem:/tls/node.pem:ro
      - ${CERTS:-./certs}/n1-key.pem:/tls/node-key.pem:ro
  n2:
    environment: *tls
    volumes:
      - ${CERTS:-./certs}/ca.pem:/tls/ca.pem:ro
      - ${CERTS:-./certs}/n2.pem:/tls/node.pem:ro
      - ${CERTS:-./certs}/n2-key.pem:/tls/node-key.pem:ro
  n3:
    environment: *tls
    volumes:
      - ${CERTS:-./certs}/ca.pem:/tls/ca.pem:ro
      - ${CERTS:-./certs}/n3.pem:/tls/node.pem:ro
      - ${CERTS:-./certs}/n3-key.pem:/tls/node-key.pem:ro
