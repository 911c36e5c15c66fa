name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        stages:
          - ""
          - packages differential security artemis mqtt_model replay buckets
          - packages kafka_tools frameworks http_tools
          - packages installed rdkafka slow_buckets
          - packages limits
    # The script installs Debian's packages. The tests of full disks mount file systems, which needs the privilege.
    container:
      image: rust:1-trixie
      options: --init --privileged
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-go@v6
        with: { go-version: "1.27" }
      - uses: actions/setup-java@v5
        with: { distribution: temurin, java-version: "25" }
      - uses: stCarolas/setup-maven@v5
        with: { maven-version: 3.10.3 }
      - uses: actions/setup-node@v6
        with: { node-version: "26" }
      - uses: actions/setup-python@v6
      # The tests of deploy/ take Helm and Docker Compose from conda-forge, and the stage `buckets` its servers.
      - uses: mamba-org/setup-micromamba@v2
      - run: bash .ci/run ${{ matrix.stages }}

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      # The tests tell clients apart by their addresses, and macOS has only one on loopback.
      - run: sudo ifconfig lo0 alias 127.0.0.2 up
      # The other suites watch their brokers through /proc.
      - run: |
          ulimit -n 10240
          cargo test --workspace --locked --lib -- --include-ignored --skip={as_root,::planted::,::size::,::speed::}
          cargo test --workspace --locked --test suites -- single_broker:: cli::produce cli::topic replication::changes::
