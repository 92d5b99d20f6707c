# shellcheck shell=bash
# The steps of `.ci/run` that every commit must pass. Nothing here may depend on the date, on the commit hash or on new random seeds.

# Except for those of the README, commands use `--workspace` even for one test, because that enables all features and so shares one build.

step_format() {
  cargo fmt --all --check
  cargo fmt --check --manifest-path benches/peers/Cargo.toml
  cargo fmt --check --manifest-path examples/feeds/Cargo.toml
  cargo fmt --check --manifest-path examples/shop/Cargo.toml
  cargo fmt --check --manifest-path fuzz/Cargo.toml
  cargo fmt --check --manifest-path tests/histories/Cargo.toml
  cargo fmt --check --manifest-path tests/service/Cargo.toml
  cargo fmt --check --manifest-path tests/telemetry/Cargo.toml
}

step_dependencies() {
  lock_files
  no_tokio
  minimum_rust
  licences_and_sources
}

# Clippy mostly uses one core, so its two halves run side by side. Both yield to the tests. The shorter half gets less of the spare time, so
# that the two end together.
step_clippy() {
  local output shorter status=0
  output=$(mktemp)
  (
    renice -n 19 -p "$BASHPID" >/dev/null
    lint_with_few_features
  ) >"$output" 2>&1 &
  shorter=$!
  (
    renice -n 17 -p "$BASHPID" >/dev/null || true
    lint_with_all_features
  ) &
  wait $! || status=$?
  wait "$shorter" || status=$?
  cat "$output"
  rm "$output"
  return "$status"
}

# Each of the two halves has its own target directory, so that they can run side by side. The commands that need every dependency are in
# this half, so that most dependencies are built once.
lint_with_all_features() {
  local -x CARGO_TARGET_DIR=$LINT_TARGET_DIR
  # `--all-targets` leaves out tests with `test = false`.
  cargo clippy --workspace --features mixed-cluster/store --all-targets --test virtual_time --test faults --test deployment -- -D warnings
}

lint_with_few_features() {
  local -x CARGO_TARGET_DIR=$LINT_TARGET_DIR-few-features
  cargo clippy -p haulout --no-default-features --lib -- -D warnings
  cargo clippy -p haulout --lib -- -D warnings --cfg haulout_not_linux
  cargo clippy --locked --manifest-path benches/peers/Cargo.toml -- -D warnings
  cargo clippy --locked --manifest-path examples/feeds/Cargo.toml --all-targets -- -D warnings
  cargo clippy --locked --manifest-path examples/shop/Cargo.toml --all-targets -- -D warnings
  cargo clippy --locked --manifest-path fuzz/Cargo.toml --all-targets --no-default-features -- -D warnings
}

step_test() {
  # Build first, so that the timeout covers only the run.
  cargo test --features sqlite,testing --no-run
  from_readme cargo test --features sqlite,testing
  # Where this fails, `a_file_that_is_mounted_alone_is_refused` returns early and counts as passed.
  unshare -rm mount --bind Cargo.toml Cargo.toml 2>/dev/null ||
    skip part "the test of an SQLite file that is mounted alone needs Linux and permission to create mount namespaces"
}

step_workspace() {
  local tests=(--workspace --bins --test chat --test consumers --test cron --test metrics --test operator --test tutorial)
  cargo test "${tests[@]}" --test virtual_time --no-run
  timeout 1200 cargo test "${tests[@]}"
  timeout 600 cargo test --workspace --test virtual_time golden::
}

step_rules() {
  cargo test --workspace --test rules --no-run
  timeout 1200 cargo test --workspace --test rules
}

step_store() {
  cargo test --workspace --test store_api --no-run
  cargo build --workspace --example billing
  .ci/postgres timeout 600 cargo test --workspace --test store_api -- --ignored --skip erased_bytes::
}

# With the features of the step `test`, whose build it shares. The step `unprivileged` runs the command as the README has it.
step_example() {
  grep -qF 'cargo run --example service_monitor' README.md || fail "README.md does not run the example service_monitor"
  (ulimit -Sn 256 && timeout 1200 cargo run --features sqlite,testing --example service_monitor)
}

# Runs a command, after checking that the README contains it verbatim. It may open as many files as a terminal on macOS may.
from_readme() {
  grep -qF -- "$*" README.md || fail "README.md does not contain the command: $*"
  echo "+ $*"
  (ulimit -Sn 256 && timeout 1200 "$@")
}

# The peer comparison, two examples, the fuzz targets and three packages of tests are separate workspaces. Their lock files go stale when
# this workspace's dependencies change.
lock_files() {
  cargo fetch --locked
  cargo fetch --locked --manifest-path benches/peers/Cargo.toml
  cargo fetch --locked --manifest-path examples/feeds/Cargo.toml
  cargo fetch --locked --manifest-path examples/shop/Cargo.toml
  cargo fetch --locked --manifest-path fuzz/Cargo.toml
  cargo fetch --locked --manifest-path tests/histories/Cargo.toml
  cargo fetch --locked --manifest-path tests/service/Cargo.toml
  cargo fetch --locked --manifest-path tests/telemetry/Cargo.toml
}

no_tokio() {
  local tree
  tree=$(cargo tree -p haulout --no-default-features -e normal --prefix none)
  if grep '^tokio' <<<"$tree"; then fail "tokio is in the tree without the feature 'runtime'"; fi
}

# Checks the minimum Rust version that each dependency declares. For our own code, clippy's incompatible_msrv rejects newer parts of
# the standard library but not newer syntax. The `toolchain` step covers that.
minimum_rust() {
  local ours newest
  ours=$(rust_version)
  [[ $ours ]] || fail "Cargo.toml states no rust-version"
  newest=$(cargo metadata --locked --all-features --format-version 1 | grep -o '"rust_version":"[^"]*"' | cut -d '"' -f 4 |
    sed -E 's/^([0-9]+\.[0-9]+)\.0$/\1/' | sort -V | tail -n 1)
  echo "stated: $ours, newest required by a dependency: $newest"
  [[ $(printf '%s\n' "$ours" "$newest" | sort -V | tail -n 1) == "$ours" ]] || fail "a dependency needs Rust $newest"
}

rust_version() {
  sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml | head -n 1
}

# Checks sources, and licences against the list in deny.toml, without needing cargo-deny.
licences_and_sources() {
  if grep '^source = ' Cargo.lock | grep -vF '"registry+https://github.com/rust-lang/crates.io-index"'; then
    fail "a dependency does not come from crates.io"
  fi
  local tree crate licence
  tree=$(cargo tree --workspace --all-features --target all --prefix none --no-dedupe --format '{p}|{l}' |
    grep . | sort -u)
  while IFS='|' read -r crate licence; do
    licence_is_allowed "${crate%% *}" "$licence" || fail "${crate%% *} is under '$licence', which deny.toml does not allow"
  done <<<"$tree"
  wc -l <<<"$tree" | sed 's/$/ packages checked/'
}

# Every part joined by AND must offer an allowed licence. Parses '(A OR B) AND C'; other nestings may be rejected wrongly.
licence_is_allowed() {
  local crate=$1 parts=${2//[()]/} part one found
  parts=${parts//\// OR }
  while read -r part; do
    found=
    while read -r one; do
      if grep -qxF -- "  \"$one\"," deny.toml || grep -qF -- "{ allow = [\"$one\"], crate = \"$crate\" }" deny.toml; then
        found=yes
      fi
    done <<<"${part// OR /$'\n'}"
    [[ $found ]] || return 1
  done <<<"${parts// AND /$'\n'}"
}
