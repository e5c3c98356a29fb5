# Configuration for one node of three. The peer list is the same on every node; the node ID and the
# addresses differ. Once all nodes of a new cluster run, form it with "holdfast init" on one of them.
node-id: n1
# Any other directory must be added to the unit's ReadWritePaths=; see docs/install.md#a-dedicated-disk.
data-dir: /var/lib/holdfast
cluster-name: prod
peers: n1=10.0.0.1:7421,n2=10.0.0.2:7421,n3=10.0.0.3:7421
client-addr: 10.0.0.1:7420
peer-addr: 10.0.0.1:7421
admin-addr: 127.0.0.1:7422
# Uncomment to serve locks over HTTP too.
# http-addr: 10.0.0.1:7423

# The node refuses to start until you choose one of these two ways.
#
# 1. Mutual TLS. "holdfast setup" writes the certificates, and a file that replaces this one. With your own certificates:
# client-tls-ca: /etc/holdfast/ca.pem
# client-tls-cert: /etc/holdfast/cert.pem
# client-tls-key: /etc/holdfast/key.pem
# peer-tls-ca: /etc/holdfast/ca.pem
# peer-tls-cert: /etc/holdfast/cert.pem
# peer-tls-key: /etc/holdfast/key.pem
#
# 2. No authentication. Any host that reaches the ports can take or release any lock, and join the cluster:
# insecure: true
