# One PostgreSQL member. `bootstrap` applies once; change it later with `patronictl edit-config`.

scope: mnemesh
name: "${NAME}"

restapi:
  listen: "${ADDRESS}:${PATRONI_PORT}"
  connect_address: "${ADDRESS}:${PATRONI_PORT}"
  authentication: {username: patroni, password: "${PATRONI_PASSWORD}"}

etcd3:
  hosts: "${ETCD_HOSTS}"

bootstrap:
  dcs:
    # A commit waits for a replica, also while there is none. Otherwise a failover could lose a
    # write or bring back a deleted memory.
    synchronous_mode: true
    synchronous_mode_strict: true
    # The shortest ttl that Patroni allows. readers.lease in agent.yaml must exceed ttl + loop_wait.
    ttl: 20
    loop_wait: 1
    retry_timeout: 3
    # Fail over at once when PostgreSQL crashes, instead of waiting for its recovery.
    primary_start_timeout: 0
    # Without etcd, the leader stays as long as it reaches all members.
    failsafe_mode: true
    postgresql:
      use_pg_rewind: true
      use_slots: true
      parameters:
        max_connections: 200
        shared_buffers: "${SHARED_BUFFERS}"
        work_mem: 16MB
        max_wal_size: 4GB
        max_slot_wal_keep_size: 16GB
        # pg_rewind needs the old leader's log since the last checkpoint.
        wal_keep_size: 1GB
        recovery_init_sync_method: syncfs
        autovacuum_vacuum_insert_scale_factor: 0.5
        # How soon a silent replica is replaced, and a replica follows a new leader.
        wal_sender_timeout: 10s
        wal_receiver_timeout: 10s
        wal_retrieve_retry_interval: 500ms
        # Readers query the replicas.
        hot_standby_feedback: "on"
      pg_hba:
        - local all all scram-sha-256
        - host all all ${NETWORK} scram-sha-256
        - host replication replicator ${NETWORK} scram-sha-256
  initdb:
    - encoding: UTF8
    - locale: C
    - data-checksums
  post_bootstrap: "${POSTGRES_BIN}/psql -X -v ON_ERROR_STOP=1 -f ${BOOTSTRAP_SQL} -d"

postgresql:
  listen: "${ADDRESS}:${POSTGRES_PORT}"
  connect_address: "${ADDRESS}:${POSTGRES_PORT}"
  bin_dir: "${POSTGRES_BIN}"
  data_dir: "${POSTGRES_DATA}"
  pgpass: "${POSTGRES_DATA}.pgpass"
  parameters:
    unix_socket_directories: "${POSTGRES_SOCKETS}"
  basebackup:
    - checkpoint: fast
  authentication:
    superuser: {username: postgres, password: "${POSTGRES_PASSWORD}"}
    replication: {username: replicator, password: "${REPLICATION_PASSWORD}"}

# Synchronous replication already keeps a former leader from committing.
watchdog:
  mode: "off"
