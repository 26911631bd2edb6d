name: mnemesh
description: Long-term memory in a mnemesh node, kept apart for each person
kind: standalone  # Hermes then also loads it with the other plugins, in time for the first message
provides_hooks: [pre_gateway_dispatch]
# Those of the client in ops/client. Hermes installs only from an index, which lacks the client itself.
pip_dependencies:
  - anyio>=4.10,<5
  - msgspec>=0.21,<1
  - numpy>=1.26,<3
  - trio>=0.29,<1
  - wrapt>=1.16,<3
