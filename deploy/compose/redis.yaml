# Adds a Redis gateway to compose.yaml, at redis://127.0.0.1:7424 and, for other containers, redis://redis-gateway:7424:
#
#   docker compose -f compose.yaml -f redis.yaml up -d
#   docker compose exec n1 /holdfast init   # only for a new cluster
#
# Together with tls.yaml, also mount a client certificate and set HOLDFAST_TLS_CA, HOLDFAST_TLS_CERT, HOLDFAST_TLS_KEY
# and HOLDFAST_SHARE_IDENTITY. Then replace HOLDFAST_INSECURE with HOLDFAST_LISTEN_TLS_CA, HOLDFAST_LISTEN_TLS_CERT and
# HOLDFAST_LISTEN_TLS_KEY, so that only callers with a certificate get the gateway's identity.
services:
  redis-gateway:
    image: ${IMAGE:-holdfast:latest}
    command: [redis-gateway]
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    networks: [holdfast]
    environment:
      HOLDFAST_CLUSTER_NAME: compose
      HOLDFAST_ENDPOINTS: n1:7420,n2:7420,n3:7420
      HOLDFAST_INSECURE: "true" # any host that reaches the port can take any lock
      HOLDFAST_LISTEN: ":7424"
      HOLDFAST_ADMIN_LISTEN: ":7422" # where the image's health check looks
    ports: ["${BIND:-127.0.0.1}:7424:7424"]
