# shellcheck shell=bash
# The steps that only `.ci/run full` runs: they are slow, need more than Rust, or may give another result tomorrow.

step_optimised() {
  timeout 1200 cargo run --release --example service_monitor
}

step_toolchain() {
  local version
  version=$(rust_version)
  if command -v rustup >/dev/null && rustup toolchain list | grep "^$version" >/dev/null; then
    cargo "+$version" check --workspace --all-targets --target-dir target/msrv
    cargo "+$version" check --workspace --exclude haulout --test '*' --target-dir target/msrv
  else
    echo "skipped: toolchain $version is not installed, so nothing was compiled with it (rustup toolchain install $version)"
  fi
}

step_advisories() {
  if ! command -v cargo-deny >/dev/null; then
    echo "skipped: cargo-deny is not installed, so advisories were not looked at (cargo install --locked cargo-deny)"
    return
  fi
  cargo deny check bans licenses sources
  if cargo deny fetch db; then
    cargo deny check --disable-fetch advisories
  else
    echo "skipped: the database of advisories can't be fetched, so they were not looked at"
  fi
}

# Many will try haulout on a Mac first.
step_not_linux() {
  local -x RUSTC_WORKSPACE_WRAPPER=$PWD/.ci/not-linux
  cargo test -p haulout --lib
  timeout 1200 cargo run --example service_monitor
}

# Everything in the published package builds.
step_package() {
  local unpacked
  unpacked=$(mktemp -d)
  rm -f target/package/haulout-[0-9]*.crate # one of an earlier version would match below
  cargo package -p haulout -p haulout-sim --allow-dirty --no-verify
  # The files in it are as old as any, and cargo would take what it built of an earlier package for theirs.
  tar -xmf target/package/haulout-[0-9]*.crate -C "$unpacked" --strip-components 1
  cargo check --all-targets --manifest-path "$unpacked/Cargo.toml"
  rm -r "$unpacked"
}

# It only has to work here: it is built unoptimised, so its times mean nothing.
step_peers() {
  CARGO_PROFILE_DEV_DEBUG=line-tables-only cargo run --locked --manifest-path benches/peers/Cargo.toml -- --quick
}

step_released_api() {
  tests/released/run.sh baseline
  tests/released/run.sh types
}

step_mixed_versions() {
  tests/released/run.sh cluster
}

# Kills a pod, deploys, scales to zero and back, and finds every job once. Where namespaces can't be made, the tests say so.
step_containers() {
  need ip iproute2 || echo "ip is not installed and could not be"
  cargo test --workspace --test deployment --no-run
  timeout 600 cargo test --quiet --workspace --test deployment -- --nocapture --test-threads=1 story::
}

# Each process has a network namespace of its own. Where they can't be made, the suite says so.
step_faults() {
  { need ip iproute2 && need iptables iptables; } || echo "ip and iptables are not installed and could not be"
  cargo test --workspace --test faults --no-run
  timeout 900 cargo test --workspace --test faults -- --run --if-possible
}

step_instructions() {
  if need valgrind valgrind; then
    benches/instructions.sh
  else
    echo "skipped: valgrind is not installed and could not be (as root: apt-get install valgrind)"
  fi
}

step_fuzz() {
  local grown
  local -x host
  host=$(rustc -vV | sed -n 's/^host: //p')
  build_fuzz_targets
  grown=$(mktemp -d)
  export -f fuzz
  basename -s .rs fuzz/fuzz_targets/*.rs | xargs -P 2 -I TARGET bash -euo pipefail -c "fuzz TARGET '$grown'"
  rm -r "$grown"
}

step_mutants() {
  build_simulator
  simulate mutants --first --only-quick --seeds 40
  simulate mutants --first --only-rare --seeds 1
}

# Both batches run whatever the first finds. The scenarios of seeds that fail are kept in target/failed-seeds.
step_seeds() {
  local commit unjudged first=1000000 status=0
  build_simulator
  if [[ ${FIRST_SEED-} ]]; then
    first=$FIRST_SEED
  elif commit=$(git rev-parse HEAD 2>/dev/null); then
    first=$((16#${commit:0:7}))
  else
    echo "no commit to derive new seeds from: the same ones as always"
  fi
  rm -rf target/failed-seeds
  mkdir -p target/failed-seeds
  batch swarm "$first" 600 || status=$?
  batch gentle "$first" 400 || status=$?
  unjudged=$(comm -12 <(never_judged swarm) <(never_judged gentle))
  [[ -z $unjudged ]] || fail "no case was judged by: $unjudged"
  simulate run --seed "$first" --check-determinism
  return "$status"
}

# batch PROFILE FIRST COUNT
batch() {
  timeout 3600 target/simulation/haulout-sim batch --profile "$1" --from "$2" --seeds "$3" --out "target/failed-seeds/$1" |
    tee "target/failed-seeds/$1.log"
}

# The invariants that judged nothing in the batch of a profile, one per line.
never_judged() {
  sed -n 's/^NOT JUDGED: no case of: //p' "target/failed-seeds/$1.log" | tr -d ' ' | tr , '\n' | sort
}

# With the flags of `cargo fuzz build --sanitizer none`, which need neither cargo-fuzz nor a nightly toolchain.
build_fuzz_targets() {
  local option
  need c++ g++ || fail "libFuzzer needs a C++ compiler (as root: apt-get install g++)"
  local -x RUSTFLAGS="--cfg fuzzing -Cdebug-assertions -Cpasses=sancov-module -Cllvm-args=-simplifycfg-branch-fold-threshold=0"
  for option in level=4 inline-8bit-counters pc-table trace-compares stack-depth; do
    RUSTFLAGS+=" -Cllvm-args=-sanitizer-coverage-$option"
  done
  # Naming a target keeps the flags from build scripts. Little of the simulator runs here, so it is not worth optimising.
  cargo build --release --locked --target "$host" --manifest-path fuzz/Cargo.toml --bins \
    --config profile.release.package.haulout-sim.opt-level=0
}

fuzz() {
  local target=$1 grown=$2/$1 found=fuzz/artifacts/$1/ limit=-max_total_time=20 output
  # A cluster takes too long for 20 s to find anything: only what fuzzers found worth keeping.
  if [[ $target == cluster ]]; then limit=-runs=0; fi
  mkdir -p "$grown" "$found"
  if ! output=$(timeout 200 "target/$host/release/$target" "$grown" "fuzz/corpus/$target" -artifact_prefix="$found" \
    "$limit" -max_len=4096 -timeout=20 -rss_limit_mb=1500 2>&1); then
    echo "$output"
    echo "FAILED: $target"
    exit 1
  fi
  grep -a '^Done\|DONE' <<<"$output" | sed "s/^/$target: /"
}
