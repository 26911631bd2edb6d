name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # Debian with Node.js; .ci/run installs the rest. Its namespaces need the privileges,
      # and the tests keep their databases in /dev/shm. They also run programs there, which
      # Docker's own mount of that folder forbids.
      image: node:26-trixie
      options: --privileged --init --tmpfs /dev/shm:exec,size=10g,mode=1777
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # some tests run earlier releases
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - run: chown -R root:root . # git refuses another user's repository
      - run: .ci/run
