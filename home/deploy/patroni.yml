# PostgreSQL with automatic failover at three sites: /etc/patroni/config.yml
# Replace the addresses. Put each site's own variables into /etc/patroni_env.conf, with mode 600. Each password must be
# the same at all sites:
#   PATRONI_NAME=a
#   PATRONI_RESTAPI_LISTEN=10.0.0.1:8008
#   PATRONI_RESTAPI_CONNECT_ADDRESS=10.0.0.1:8008
#   PATRONI_POSTGRESQL_LISTEN=10.0.0.1:5432
#   PATRONI_POSTGRESQL_CONNECT_ADDRESS=10.0.0.1:5432
#   PATRONI_RESTAPI_USERNAME=patroni
#   PATRONI_RESTAPI_PASSWORD=PASSWORD
#   PATRONI_SUPERUSER_PASSWORD=PASSWORD
#   PATRONI_REPLICATION_PASSWORD=PASSWORD
# Before maintenance of the primary, run `patronictl -c /etc/patroni/config.yml switchover` with these variables.
scope: home

# Do not use `etcd3` with Patroni 3.0.2. It overwrites the leader's key without comparing it, so a primary that returns
# from a partition can depose its successor, whose commits are then lost.
etcd:
  hosts: 10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379

bootstrap:
  # Only the first start reads these settings. Change them later with `patronictl edit-config`.
  dcs:
    # A silent primary is replaced after ttl seconds. Keep ttl at least loop_wait + 2 * retry_timeout.
    ttl: 20
    loop_wait: 2
    retry_timeout: 6
    # A commit waits for one standby, even while there is none.
    synchronous_mode: true
    synchronous_mode_strict: true
    postgresql:
      # A former primary discards the commits that only it has, and becomes a standby.
      use_pg_rewind: true
      parameters:
        # Commits wait this long for a silent standby, and then Patroni chooses the other one.
        wal_sender_timeout: 6s
        wal_receiver_timeout: 6s
        # A lost site must not fill the primary's disk. Beyond this size it needs `patronictl reinit`.
        max_slot_wal_keep_size: 10GB
  initdb:
    - encoding: UTF8
    - locale: C.UTF-8
    - data-checksums

postgresql:
  bin_dir: /usr/lib/postgresql/15/bin
  data_dir: /var/lib/postgresql/home
  authentication:
    superuser:
      username: postgres
    replication:
      username: replicator
  parameters:
    unix_socket_directories: ''
  pg_hba:
    - host all all 10.0.0.0/24 scram-sha-256
    - host replication replicator 10.0.0.0/24 scram-sha-256

# A former primary has no standby, so it cannot acknowledge commits. Without the synchronous mode, set up a watchdog.
watchdog:
  mode: 'off'
