# Three nodes, each with its own PostgreSQL, that form one mesh. From the root of the repository:
#
#   docker compose -f ops/compose.yaml up --build --detach --wait
#
# Then once, so that node1 admits the others to the project `team`:
#
#   on() { docker compose -f ops/compose.yaml exec -T "$@"; }
#   on node1 mnemesh project create team
#   for node in node2 node3; do
#     on $node mnemesh node certificate |
#       on node1 mnemesh project admit team - --address $node:3851 |
#       on $node mnemesh project join -
#   done
#   docker compose -f ops/compose.yaml restart node2 node3
#
# Then each node gets its agents:
#
#   on node1 mnemesh agent add ann --project team --memory shared --description "food and cooking"
#   on node2 mnemesh agent add bob --project team --memory shared --description "food and cooking"
#   on node1 mnemesh remember "Roast the chicken with garlic" --agent ann
#   on node2 mnemesh recall "how do we roast chicken?" --agent bob

name: mnemesh

x-node: &node
  image: mnemesh
  init: true
  restart: unless-stopped
  stop_grace_period: 1m
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Peers connect to port 3851 of the name of the service, which is also the name of the host.
  command:
    - sh
    - -c
    - |
      mnemesh init
      grep -q '^[^#]*listen:' /data/agent.yaml ||
        echo "gossip: {listen: '0.0.0.0:3851', advertise: '$$(hostname):3851'}" >> /data/agent.yaml
      exec mnemesh up

services:
  node1:
    <<: *node
    build:
      context: ..
      dockerfile: ops/Dockerfile
    hostname: node1
    volumes: ["node1:/data"]

  node2:
    <<: *node
    depends_on: [node1]
    hostname: node2
    volumes: ["node2:/data"]

  node3:
    <<: *node
    depends_on: [node1]
    hostname: node3
    volumes: ["node3:/data"]

volumes:
  node1:
  node2:
  node3:
