# Runs the steps of .ci/run as parallel jobs: the default ones, `simulator` and `units` for every change, all of them every night.
# A further job runs the two commands of the README on macOS.
name: checks

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        env:
          FULL: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
        run: |
          steps=$(.ci/run list | jq -Rnc '[inputs | [splits(" +")] | {name: .[0], level: .[1]} | select(.level == "default" or .name == "simulator" or .name == "units" or env.FULL == "true")]')
          echo "steps=$steps" >>"$GITHUB_OUTPUT"

  check:
    name: ${{ matrix.name }}
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        include: ${{ fromJSON(needs.list.outputs.steps) }}
    env:
      STEP: ${{ matrix.name }}
    steps:
      - uses: actions/checkout@v4
        with:
          # The released revisions are taken from the history.
          fetch-depth: 0
      # Pinned, so that a new lint or code generator does not change the result for an old commit.
      - run: rustup toolchain install 1.100 --profile minimal --component clippy,rustfmt && rustup default 1.100
      - if: matrix.name == 'platforms'
        run: rustup target add aarch64-apple-darwin x86_64-pc-windows-msvc
      - if: contains(fromJSON('["aarch64", "musl", "windows"]'), matrix.name)
        run: rustup target add aarch64-unknown-linux-gnu x86_64-unknown-linux-musl x86_64-pc-windows-gnu
      - if: matrix.name == 'advisories'
        run: cargo install --locked cargo-deny
      - if: matrix.name == 'seeds' || matrix.name == 'histories'
        run: echo "FIRST_SEED=$((GITHUB_RUN_NUMBER * 1000000))" >>"$GITHUB_ENV"
      - id: root
        # These make network namespaces, open raw sockets or install packages.
        if: >-
          contains(
            fromJSON('["aarch64", "consumers", "containers", "faults", "histories", "installed", "instructions", "kubernetes", "musl",
              "operator", "slowest-tests", "store", "store-faults", "units", "windows"]'),
            matrix.name
          )
        run: sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" "CARGO_HOME=$HOME/.cargo" .ci/run "$STEP"
      - if: steps.root.outcome == 'skipped'
        run: .ci/run "$STEP"
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.name }}
          path: |
            target/failed-seeds
            target/failed-histories
            fuzz/artifacts
          if-no-files-found: ignore

  # Does not use .ci/run, which needs GNU coreutils and a newer bash than macOS has.
  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - run: cargo run --example service_monitor
      - if: ${{ !cancelled() }}
        run: cargo test --features sqlite,testing --no-fail-fast
