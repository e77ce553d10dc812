# The checks are defined in .ci/run and scripts/check.sh.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: 17 2 * * *
  workflow_dispatch:

permissions:
  contents: read

jobs:
  gate:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    container:
      image: rust:1.100-bookworm
      # The tests create network namespaces, and mount loop devices.
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
      - run: chown -R root . # git rejects another user's checkout
      - run: .ci/run

  nightly:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev
    strategy:
      fail-fast: false
      matrix:
        group: [slow, browser, etcd, lives, openapi, interop, packages, standalone, macos, crates, bugs, load, elsewhere]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the group lives builds the previous release
      - uses: mamba-org/setup-micromamba@v2
      - run: chown -R root .
      - run: .ci/run ${{ matrix.group }}

  # This group runs on the host, because it connects to the ports that its containers publish there.
  nightly-containers:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - run: sudo apt-get update && sudo apt-get install -y etcd-client nats-server && sudo systemctl stop nats-server
      - run: scripts/checks/report.sh --allow .ci/skips scripts/check.sh containers

  # The script takes its first seed from the clock, so each night has new seeds.
  nightly-seeds:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
      - run: scripts/checks/seeds.sh

  nightly-advisories:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 15
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
      - uses: mamba-org/setup-micromamba@v2
      - run: micromamba create -y -q -p /opt/deny -c conda-forge cargo-deny=0.19
      - run: /opt/deny/bin/cargo-deny --locked check advisories

  readme:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-latest, ubuntu-26.04]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
      - name: the newest stable Rust
        run: rustup toolchain install stable --profile minimal && rustup default stable
      - run: ./scripts/demo.sh
      - run: ./scripts/test.sh
      - name: the skipped tests
        run: sed -n '/Skipped tests, by/,$p' target/test.log
      - name: the long tests
        run: ./scripts/test.sh --long && sed -n '/Skipped tests, by/,$p' target/test.log
