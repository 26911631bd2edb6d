# etcd holds Patroni's leader lock and nothing else. Whoever reaches it controls PostgreSQL, so let
# only the cluster's machines in, or add client-transport-security and peer-transport-security.

name: "${NAME}"
data-dir: "${ETCD_DATA}"
listen-client-urls: "http://${ADDRESS}:${ETCD_PORT}"
advertise-client-urls: "http://${ADDRESS}:${ETCD_PORT}"
listen-peer-urls: "http://${ADDRESS}:${ETCD_PEER_PORT}"
initial-advertise-peer-urls: "http://${ADDRESS}:${ETCD_PEER_PORT}"
initial-cluster: "${ETCD_MEMBERS}"
initial-cluster-token: mnemesh
# Patroni needs the gateway, which is off by default with a configuration file.
enable-grpc-gateway: true
auto-compaction-mode: periodic
auto-compaction-retention: 1h
