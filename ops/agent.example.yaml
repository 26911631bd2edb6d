# Every agent.yaml key with its default. All keys are optional; copy only those you change.
#
# Durations: 30d, 6h, 15m, 10s, 500ms, 6y, always with a unit. Sizes: 512KiB, 1MiB, or bytes.
# Keys that end in _s, _h, _d, _days or _mib are plain numbers in that unit.
# [hot]  applied by SIGHUP or `mnemesh reload`; a file with an error changes nothing.
# [cold] needs a restart; a reload lists the changed key.
# A mark after a section applies to all of its keys.
# MNEMESH_PORT, MNEMESH_HOST, MNEMESH_BIND, MNEMESH_AGENT_ID (agent.name) and MNEMESH_DSN override
# this file.

version: 1                          # [cold] version of this file format; other values are rejected
schema: mnemesh/v1                  # [cold] name of this format

agent:                              # [cold]
  name: default                     # agent used for local requests that name none

network:                            # [cold]
  mode: localhost                   # localhost: bind 127.0.0.1; tailscale: bind 0.0.0.0
  host: 127.0.0.1                   # address for clients on this machine
  bind: null                        # address to bind, overriding `mode`
  port: 3850                        # TCP port for HTTP; 0: any free port
  tls:                              # serves HTTPS; required for non-loopback addresses
    certificate: null               # PEM certificate chain, relative to the workspace
    key: null                       # PEM private key
  behind_proxy: false               # true: a reverse proxy terminates TLS, so none is needed here
  origins: []                       # other web origins allowed to call the API: https://host:port

agent_port:                         # [cold] the unix socket .daemon/agent.sock always exists
  listen: null                      # host:port for agents on other machines, over TLS
  connections: 256                  # concurrent connections, 1 to 4096

database:                           # [cold]
  dsn: null                         # null: embedded PostgreSQL; else postgresql://user@host/name.
                                    # host1,host2: uses the writable one; poolers must run in
                                    # session mode
  lease: 3s                         # with a cluster key: how long a standby waits for a silent node; 1s to 10m.
                                    # Raise it if commits or the node can stall for that long

readers:                            # [cold] processes that answer reads and pass writes to the active node
  count: 0                          # readers that the node starts beside itself, 0 to 64; each has its own
                                    # indexes and 7 database connections (MNEMESH_READERS)
  lease: 10s                        # how long a reader answers without the primary database, and so the longest
                                    # that a deletion waits for a paused or killed one; 1s to 10m
  replica: null                     # DSN of the one server that a reader queries; null: the primary
                                    # (MNEMESH_REPLICA_DSN)
  listen: null                      # host:port for the requests of readers, over TLS; opened once there is a
                                    # reader. null: the address of the HTTP API, with any free port
  advertise: null                   # host:port at which readers reach it, if that is another

eviction:                           # [hot]
  ceiling: 1000000                  # memories in RAM, 1 to 100000000, or a size such as 4GiB; 2.5 KB each at 256 dimensions
  idle: null                        # evict memories not recalled for this long; null: off. `mnemesh init` writes 7d

gossip:                             # a new memory is sent from peer to peer (a walk); each copy
                                    # costs energy, which limits the number of copies
  name: null                        # [cold] shown by `mnemesh members`; null: the host name
  listen: null                      # [cold] host:port for peers, usually port 3851; null: none
  advertise: null                   # [cold] host:port that peers dial, if not `listen`
  peers: []                         # [cold] host:port list to connect to on startup
  kappa: 5                          # [hot] a new memory's energy per interested peer, 1 to 50
  eps: 0.12                         # [hot] share of the energy for copies to peers of unknown interests, 0 to 0.5
  fanout: 6                         # [hot] copies forwarded per copy received
  fanout_cap: 24                    # [hot] most copies of one memory a node ever sends, 1 to 24
  patience: 16                      # [hot] uninterested peers in a row that may pass a copy on, 0 to 16
  skip: 32                          # [hot] peers a copy lists as already having it, 0 to 32
  hop_max: 64                       # [hot] maximum hops from the origin, 1 to 64
  ttl_s: 3600                       # [hot] age at which a walk ends, at most 86400
  keep_all: 0                       # [hot] copies per project up to which this node keeps every shared memory;
                                    # beyond that, interests select. `mnemesh init` writes 20000
  min_copies: 0                     # [hot] copies of each shared memory that this node gives to members, 0 to 8,
                                    # even if they do not want it. `mnemesh init` writes 2
  tau: auto                         # [hot] minimum cosine similarity to want a memory, -1 to 1; auto: measured for the model
  tau_floor: auto                   # [hot] lower bound of an automatic `tau`; auto: none for a
                                    # calibrated model, 0.30 for precomputed vectors
  relay_cache_s: 600                # [hot] how long copies are kept for forwarding
  relay_cache_mib: 64               # [hot] RAM for these copies
  repair:                           # [hot]
    period_s: 30.0                  # interval for asking a peer for missed memories, +-20 %
  ack:                              # [hot]
    timeout_s: 2.0                  # minimum wait for a copy to be acknowledged
    retries: 2                      # resends of an unacknowledged copy, 0 to 10
  outbox:                           # [hot] retries of deletions and documents
    retry_min_s: 0.5                # initial delay; doubles with each attempt
    retry_max_s: 300.0              # maximum delay
  quarantine:                       # [hot] the node sends no memories until it has all deletions
    down_s: 60.0                    # starts after the node was down this long
    sync_s: 300.0                   # starts after this long without deletions from any peer
    jump_s: 5.0                     # starts after a clock jump of this size
    peers: 3                        # peers to get deletions from before it ends, 1 to 64
  limits:                           # [hot] excess is delayed or refused
    peer_diffs_per_s: 5000          # copies from one peer
    peer_diffs_burst: 5000          # burst of copies from one peer
    peer_bytes_per_s: 1048576       # bytes from one peer, at least 65536
    agent_diffs_per_s: 5000         # announcements by one local agent
    agent_energy_per_min: 20000000  # energy units for the walks of one local agent
    profiles_per_min: 12            # interest profiles from one peer, per project
    repair_per_min: 30              # requests for missed memories per link and project
    tombstones_per_s: 200           # deletions that one peer pushes; excess is delayed, never refused
    relayed_links: 512              # links between other members through this node; 0 relays none
  hlc:                              # [cold]
    drift_s: 5.0                    # clock skew allowance added to a diff's expiry, at most 60
  membership:                       # [cold]
    preset: lan                     # lan or wan; wan sets the values below to 5, 15 and 45 s
    ping_s: 1.0                     # interval between pings, each to the link that has been silent longest
    suspect_s: 3.0                  # silence, despite a ping, after which a peer is suspect
    dead_s: 12.0                    # time after which a suspect that cannot be reached is dead
    links: 16                       # standing links in a project, 2 to 1000; other members are dialled on demand

erasure:                            # a running erasure keeps the values it started with
  batch_rows: 500                   # [hot] rows per transaction, 1 to 10000
  graph: overwrite                  # [hot] overwrite only erased vectors, or rebuild the hot graph
  k_min: 5                          # [hot] minimum memories in a cluster summary, 2 to 100
  backup_window: null               # [hot] how long your backups are kept, 0d to 10y; auto: none until `mnemesh backup`
  physical: manual                  # [hot] rewrite of database files: manual, auto, or a window in UTC such as 02:00-04:00
  max_offline: 30d                  # [hot] a peer silent for longer is reported absent
  due: 30d                          # [hot] deadline for completing an erasure, 1d to 90d
  audit_until: 6y                   # [hot] retention of erased ids' keyed hashes and their key, 1y to 100y
  keep_names: 1y                    # [hot] retention of names in the node's list of erasures, 0d to 10y
  content_suppression: 0d           # [hot] how long erased texts are refused, 0d to 10y
  two_keys: false                   # [cold] a second credential approves erasures of projects
  officer_nodes: []                 # [hot] ids of nodes whose officers may search and erase here
  mode: clear                       # [cold] contents are stored unencrypted

backup:                             # see docs/backup.md
  keyring: null                     # [cold] file with the keys of encrypted backups, outside the workspace; none gives it up
  keyring_copies: null              # [cold] how long your copies and snapshots of the keyring are kept, 0d to 10y

auth:
  mode: local                       # [cold] local, team or hybrid; see docs/security.md
  open_metrics: false               # [cold] true: /metrics needs no token
  default_token_ttl: 7d             # [cold] for tokens issued without a lifetime, at most 365d
  rate_limits:                      # [hot] calls per token or local agent in each window
                                    # in local mode, only the first two apply to the node's user
    remember: {window: 1m, max: 600000, bytes: 2GiB}   # memories, batches and imports stored
    recall: {window: 1m, max: 6000000, bytes: 8GiB}    # recalls and other reads of memories
    forget: {window: 1m, max: 30}          # one memory forgotten
    modify: {window: 1m, max: 60}          # a memory changed or recovered
    batchForget: {window: 1m, max: 5}      # several memories forgotten or deleted
    forceDelete: {window: 1m, max: 3}      # self-erasure, `erase physical`, or an agent removed with its memories
    erase: {window: 1m, max: 120}          # erasures of agents, projects and selections by an officer
    admin: {window: 1m, max: 10}           # agents, projects, tokens, reload, audits

agents:
  roster: []                        # [hot] list of {name, description, read_policy, policy_group}
                                    # read_policy: isolated (default), shared or group

content:                            # [cold]
  collapse_storage_whitespace: true # for indexing only; text is returned unchanged
  max_bytes: 1MiB                   # larger content is rejected; at most 1MiB

quotas:                             # [hot] writes over a quota are rejected; deleted memories count
  agent:                            # limits for each agent on this node
    memories: null                  # memories; null: unlimited
    bytes: null                     # total text size, such as 1GiB; null: unlimited
  project:                          # combined limits for this node's agents in a project
    memories: null                  # memories; null: unlimited
    bytes: null                     # total text size, such as 1GiB; null: unlimited
  user:                             # limits for each user of an agent
    memories: null                  # memories; null: unlimited
    bytes: null                     # total text size, such as 10MiB; null: unlimited

embedding:                          # [cold] change the model with `mnemesh model use` or `mnemesh reembed`
  provider: bundled                 # bundled, onnx, remote or precomputed
  model: null                       # onnx: minilm, multilingual or a folder; remote, precomputed: name
  dimensions: null                  # required for remote and precomputed; also sent to a remote server
  base_url: null                    # remote: http://host:port/v1; a query such as ?api-version= is kept
  api_key_env: null                 # remote: environment variable that holds the API key
  batch_size: 64                    # texts per call, 1 to 1024
  timeout: 30s                      # remote: per attempt, at most 10m
  query_prefix: ""                  # prepended to each query; e5 models: "query: "
  document_prefix: ""               # prepended to each memory; e5 models: "passage: "
  threads: null                     # onnx: 1 to 256; null: one per core
  ca_file: null                     # remote: absolute path of a private CA's PEM certificate
  proxy: null                       # remote: http://[user:password@]host:port; HTTPS_PROXY is not read

search:                             # [hot]
  alpha: null                       # weight of vector search versus keywords, 0 to 1; null: measured for the model
  top_k: 20                         # minimum hits fetched by each internal search, 1 to 1000
  min_score: 0.1                    # minimum score of a hit; 0.3 if only alpha is set
  graph_weight: 0.3                 # weight of importance in the score of claims from the graph, 0 to 1; 0: off
  reach: local                      # default for recalls; mesh also asks other nodes, auto only if local results are weak,
                                    # project only if this node does not keep everything. `mnemesh init` writes project
  index: auto                       # how vectors in RAM are searched: graph (HNSW), scan, or auto, which scans from 4,000
  weights: {}                       # overrides of the ranking signals' weights, such as {recency: 0}

reranker:                           # [cold] a cross-encoder that rescores the best hits; needs onnxruntime
  model: null                       # its folder, from `mnemesh model get`; null: no reranker
  candidates: 20                    # number of hits to rescore, 1 to 200
  deadline: 1s                      # at most 1m; after that, a recall returns without reranking
  threads: null                     # 1 to 256; null: one per core

knowledge:                          # [hot]
  supersede: true                   # a new value replaces the value of the same claim that it corrects
  traversal:                        # how much of the graph a recall reads; constraints count toward no limit
    max_aspects_per_entity: 20      # aspects, the heaviest first, 1 to 100
    max_attributes_per_aspect: 50   # the most important claims, 1 to 200
    max_branching: 4                # links followed from each start entity, 0 to 50
    max_traversal_paths: 50         # claims and memories in all, 1 to 500
    min_dependency_strength: 0.3    # least score (strength times confidence) of a followed link
    min_confidence: 0.5             # least confidence of a followed link, as a share
    timeout: 2s                     # at most 5s; after that, a recall uses what was read so far
  feedback:                         # how sessions change the weights of aspects
    enabled: true                   # false: weights never change
    fts_weight_delta: 0.02          # weight added for each prompt that matches a memory of a context
    min_aspect_weight: 0.1          # weight at which decay stops
    max_aspect_weight: 1.0          # weight at which feedback stops
    decay_rate: 0.005               # weight taken from a stale aspect; 0: no decay
    stale_days: 14                  # days without a change, feedback or decay, 1 to 365
    decay_interval_sessions: 10     # ended sessions between decays, 1 to 1000

language_model:                     # [hot] extracts facts and writes summaries; see docs/knowledge.md
  base_url: null                    # an OpenAI-compatible server, such as http://localhost:8080/v1; null: no model
  model: null                       # its name there
  api_key_env: null                 # environment variable or stored secret with the key
  ca_file: null                     # absolute path of a private CA's PEM certificate
  proxy: null                       # http://[user:password@]host:port; HTTPS_PROXY is not read
  timeout: 2m                       # per request, at most 1h
  max_output_tokens: 2048           # tokens per answer; reasoning models need more
  daily_tokens: 500000              # tokens in and out per day in UTC; after that, work waits
  private: false                    # true: also send private memories, which those of users are by default
  agents: []                        # only these agents' memories are sent; empty: all
  background: true                  # false: only `ontology extract --model` and `consolidate --model` use it
  apply: false                      # true: apply extracted facts without review; never the corrections of a dreaming pass
  profiles: null                    # true: send users' memories, and keep their profiles current without review; false: do not
  instructions: null                # your own text for the extraction, such as which facts matter to you
  entity_types: []                  # your own types of entities, such as [product, store]
  dream_interval: 6h                # minimum time between passes over a changed graph; null: none

pipeline:                           # [hot] compares new memories with earlier ones
  enabled: false                    # compare each new memory; `mnemesh pipeline list` shows the results
  destructive: false                # true: supersede replaced memories without review

ask:                                # [hot] queries to other nodes in a project; see docs/security.md
  serve: true                       # answer members; false: send no answers and no digest
  members: 3                        # peers queried in parallel, 1 to 8
  deadline_ms: 1000                 # maximum wait for their answers, 50 to 60000
  digest_kib: 16                    # maximum digest size per project, 1 to 48; matters above 700 memories

retention:                          # [hot] values out of range are clamped, with a warning
  interval: 1h                      # time between runs, 60s to 7d
  lifecycle_interval: 6h            # time between runs of the slower steps, 60s to 7d
  soft_deleted_ttl: 30d             # how long deleted memories can be recovered, 0 to 3650d
  history_ttl: 180d                 # memory history, 0 to 3650d
  completed_job_ttl: 14d            # finished jobs, 0 to 3650d
  dead_job_ttl: 30d                 # failed jobs, 0 to 3650d
  register_ttl: 1095d               # answered data subject requests and released holds, 0 to 3650d
  batch_limit: 500                  # rows per step, 1 to 10000
  diff_grace_h: 24                  # announcements, counted from their expiry, at least 1
  delivery_retention_d: 30          # delivery records, at least 1
  tomb_min_retention_d: 90          # deletion records (tombstones), at least 7

log:                                # JSON lines in the workspace's .daemon/logs, one file per day
  level: info                       # [hot] debug, info, warning or error
  format: auto                      # [cold] on standard error: text, json; auto: text on a terminal
  keep_days: 14                     # [cold] days to keep each file, 1 to 3650

telemetry:                          # [hot] stays on this node
  recall_qa_enabled: false          # log recall queries and the ids of their hits
  retention_days: 90                # days to keep them, 1 to 365

a2a:                                # [hot]
  task_retention_days: 30           # finished A2A tasks, 1 to 3650
