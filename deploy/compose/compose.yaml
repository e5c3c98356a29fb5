# Three nodes on one machine. Only client, HTTP and admin ports are published, and only
# on loopback. They are the ports that the holdfast CLI uses by default.
#
#   docker compose up -d
#   docker compose exec n1 /holdfast init   # only for a new cluster: nodes that have had data need their volumes
#
#   IMAGE        container image (default holdfast:latest, built by "make image")
#   BIND         host address on which the client and HTTP ports are published
#   HTTP_HOST    host to which HTTP callers are redirected. The default is the leader's service name,
#                for other containers; set 127.0.0.1 for callers on this machine
#   ADMIN_BIND   host address for the admin ports
x-node: &node
  image: ${IMAGE:-holdfast:latest}
  restart: unless-stopped
  stop_grace_period: 20s # more than --shutdown-grace, 10s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  networks: [holdfast]

x-cluster: &cluster
  HOLDFAST_CLUSTER_NAME: compose
  HOLDFAST_PEERS: n1=n1:7421,n2=n2:7421,n3=n3:7421
  # No authentication: any host that reaches a port can take, release or break any lock, and change the membership.
  # By default, only this host and the containers of this network do. tls.yaml turns both settings off.
  HOLDFAST_INSECURE: "true"
  HOLDFAST_ADMIN_CHANGES: any
  # For commands inside a container, as in: docker compose exec n1 /holdfast top
  HOLDFAST_ENDPOINTS: n1:7420,n2:7420,n3:7420
  HOLDFAST_ADMIN_ENDPOINTS: n1:7422,n2:7422,n3:7422

services:
  n1:
    <<: *node
    environment:
      <<: *cluster
      HOLDFAST_NODE_ID: n1
      HOLDFAST_ADVERTISE_CLIENT_ADDR: n1:7420
      HOLDFAST_ADVERTISE_ADMIN_ADDR: n1:7422
      HOLDFAST_HTTP_ADDR: ":7423"
      HOLDFAST_ADVERTISE_HTTP_ADDR: ${HTTP_HOST:-n1}:7423
    ports: ["${BIND:-127.0.0.1}:7420:7420", "${ADMIN_BIND:-127.0.0.1}:7422:7422", "${BIND:-127.0.0.1}:7423:7423"]
    volumes: ["n1:/var/lib/holdfast"]
  n2:
    <<: *node
    environment:
      <<: *cluster
      HOLDFAST_NODE_ID: n2
      HOLDFAST_ADVERTISE_CLIENT_ADDR: n2:7420
      HOLDFAST_ADVERTISE_ADMIN_ADDR: n2:7422
      HOLDFAST_HTTP_ADDR: ":7433"
      HOLDFAST_ADVERTISE_HTTP_ADDR: ${HTTP_HOST:-n2}:7433
    ports: ["${BIND:-127.0.0.1}:7430:7420", "${ADMIN_BIND:-127.0.0.1}:7432:7422", "${BIND:-127.0.0.1}:7433:7433"]
    volumes: ["n2:/var/lib/holdfast"]
  n3:
    <<: *node
    environment:
      <<: *cluster
      HOLDFAST_NODE_ID: n3
      HOLDFAST_ADVERTISE_CLIENT_ADDR: n3:7420
      HOLDFAST_ADVERTISE_ADMIN_ADDR: n3:7422
      HOLDFAST_HTTP_ADDR: ":7443"
      HOLDFAST_ADVERTISE_HTTP_ADDR: ${HTTP_HOST:-n3}:7443
    ports: ["${BIND:-127.0.0.1}:7440:7420", "${ADMIN_BIND:-127.0.0.1}:7442:7422", "${BIND:-127.0.0.1}:7443:7443"]
    volumes: ["n3:/var/lib/holdfast"]

networks:
  holdfast: {}

volumes:
  n1: {}
  n2: {}
  n3: {}
