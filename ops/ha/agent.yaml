# For the nodes and the readers alike; keep everything but the addresses equal on all of them.

database:
  dsn: "postgresql://mnemesh:${NODE_PASSWORD}@${POSTGRES_HOSTS}/mnemesh"

auth:
  mode: team

network:
  host: "${ADDRESS}"
  bind: "${ADDRESS}"
  port: ${HTTP_PORT}
  behind_proxy: true
  origins: [${PUBLIC_URLS}]

agent_port:
  listen: "${ADDRESS}:${AGENT_PORT}"

readers:
  # Recalls go on for this long without commits: Patroni's ttl, and the time until the new leader
  # has a replica. A deletion waits as long for a reader that is paused or lost.
  lease: 35s
  # Only a reader uses it: the PostgreSQL member on its own machine.
  replica: "postgresql://mnemesh:${NODE_PASSWORD}@${ADDRESS}:${POSTGRES_PORT}/mnemesh"
