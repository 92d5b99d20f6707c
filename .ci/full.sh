# shellcheck shell=bash
# The steps that `.ci/run full` adds. They are slow, need tools other than Rust, or may give different results over time.
#
# A build of the library takes longer than most steps, so steps share these where they can: `--workspace` without optimisation, the
# options below with it, and `--release` with the features `sqlite` and `testing`. benches/bad_days/run.sh and benches/results.sh repeat
# these options.
OPTIMISED=(--profile simulation -p haulout -p haulout-sim --features haulout/testing)

# Parts of the names of those tests in the kit that have hundreds of seeds. Only the step `chaos` runs all of these seeds.
LONG_KIT_TESTS=(a_thousand_ five_hundred_seeds ten_seeds_pass_beside_ _for_many_seeds)

step_docs() {
  local -x CARGO_TARGET_DIR=$LINT_TARGET_DIR
  local -x RUSTDOCFLAGS="-D warnings"
  cargo doc --workspace --no-deps --features haulout/testing
  cargo doc -p haulout --no-default-features --no-deps
}

step_stored() {
  cargo build --workspace --bin haulout --bin haulout-sim --example service_monitor
  .ci/postgres cargo test --workspace --test stored --test recorded
}

# The step `test` has run the library's other test programs, and they have no tests for further features.
step_other_tests() {
  local tests=(--workspace --example schedule --test allocations --test docs --test doctor --test store_api --test store_processes --test usage)
  cargo test "${tests[@]}" --no-run
  timeout 1200 cargo test "${tests[@]}"
  timeout 1200 cargo test --workspace --doc
}

# A second build of the library's unit tests takes four minutes, which the default steps can't spare.
step_units() {
  cargo test --workspace --lib --no-run
  timeout 600 cargo test --workspace --lib
  .ci/postgres timeout 600 cargo test --workspace --lib runtime::store -- --ignored --skip ::random::
}

step_store_random() {
  cargo test --workspace --lib --no-run
  .ci/postgres timeout 600 cargo test --workspace --lib ::random:: -- --ignored
}

step_operator() {
  need_operator_tools
  need ip iproute2 || echo "ip is missing and could not be installed"
  may_skip part .ci/postgres timeout 600 cargo test --workspace --test operator -- --ignored --show-output
}

need_operator_tools() {
  need chromium chromium || fail "the console is tested in chromium (as root: apt-get install chromium)"
  PATH=$PATH:/usr/sbin need nginx nginx || fail "the console is tested behind nginx (as root: apt-get install nginx)"
  need jq jq || fail "an export is edited with jq (as root: apt-get install jq)"
  need promtool prometheus || fail "the metrics are checked by promtool (as root: apt-get install prometheus)"
}

step_slow_tests() {
  timeout 1200 cargo test --workspace --test accounts --test cron --test idle_actors --test logging --test shutdown --test sockets -- --ignored
  timeout 1200 cargo test --workspace --test store_api erased_bytes:: -- --ignored
  timeout 1200 cargo test --workspace --test deployment -- --skip story::
  broken_example
}

step_slowest_tests() {
  timeout 1200 cargo test --workspace --test deploys --test metrics -- --ignored --skip fifty::
  timeout 1200 cargo test --workspace --lib -- --ignored --skip runtime::store
  may_skip_with '^(nothing is replayed or spoofed: .*)' part timeout 1200 cargo test --workspace --bench flood
  # The digests of an unoptimised build must be those of an optimised one.
  timeout 1200 cargo test --workspace --test virtual_time in_debug_and_release
}

# Optimised: 63 unoptimised processes need more than two cores, and would take each other for silent.
step_fifty() {
  local tests=(--release --features 'sqlite,testing' --test deploys)
  cargo test "${tests[@]}" --no-run
  timeout 600 cargo test "${tests[@]}" fifty:: -- --ignored --nocapture
}

step_mixed_features() {
  local work=target/mixed-features
  rm -rf "$work"
  mkdir -p "$work"
  cargo build -p haulout --example mixed_features --features sqlite
  cp target/debug/examples/mixed_features "$work/with-store"
  cargo run -p haulout --example mixed_features -- "sqlite:$work/store.db" "$work/with-store"
}

# The tests with hundreds of seeds are left out. The step `kit` has today's form of them.
step_released_kit() {
  local -x KIT_PROFILE=simulation RUSTC_WRAPPER=$PWD/.ci/plain-tests
  may_skip all tests/released/run.sh kit --include-ignored "${LONG_KIT_TESTS[@]/#/--skip=}"
}

step_released_manual() {
  may_skip all tests/released/run.sh manual
}

step_mixed_versions() {
  need sqlite3 sqlite3 || fail "the version of the store is read by sqlite3 (as root: apt-get install sqlite3)"
  may_skip all tests/released/run.sh cluster
}

step_refusal() {
  may_skip all tests/released/run.sh refusal
}

# Kills a pod, deploys, scales to zero and back, and checks that every job runs once. The tests report it if they can't create
# namespaces.
step_containers() {
  need ip iproute2 || echo "ip is missing and could not be installed"
  cargo test --workspace --test deployment --no-run
  may_skip all timeout 600 cargo test --quiet --workspace --test deployment -- --nocapture --test-threads=1 story::
}

step_consumers() {
  need redis-server redis-server || fail "the consumers need a broker (as root: apt-get install redis-server)"
  cargo build --workspace --bin haulout
  cargo test --workspace --test consumers --no-run
  timeout 900 cargo test --workspace --test consumers -- --ignored --nocapture
}

# Each process runs in its own network namespace. The suite reports it if it can't create them.
step_faults() {
  { need ip iproute2 && need iptables iptables; } || echo "ip and iptables are missing and could not be installed"
  cargo test --workspace --test faults --no-run
  may_skip all timeout 900 cargo test --workspace --test faults -- --run --if-possible
}

step_store_faults() {
  cargo test --workspace --test store_processes --no-run
  cargo build --workspace --example assistant --example bank --example webhooks
  .ci/postgres timeout 1200 cargo test --workspace --test store_processes -- --ignored --skip failovers::
  timeout 600 cargo test --workspace --test chat -- --ignored --skip faults::
}

step_failovers() {
  cargo test --workspace --test store_processes --no-run
  .ci/postgres timeout 900 cargo test --workspace --test store_processes failovers:: -- --ignored --nocapture
}

step_shop() {
  cargo test --locked --manifest-path examples/shop/Cargo.toml --no-run
  .ci/postgres timeout 600 cargo test --locked --manifest-path examples/shop/Cargo.toml
}

step_feeds() {
  cargo test --locked --manifest-path examples/feeds/Cargo.toml --no-run
  # The tests mostly wait, so all run at once.
  .ci/postgres timeout 600 cargo test --locked --manifest-path examples/feeds/Cargo.toml -- --test-threads 4
}

step_instructions() {
  build_simulator
  cargo test "${OPTIMISED[@]}" --test rules -- --ignored --nocapture long_steps::
  if need valgrind valgrind; then
    benches/instructions.sh
  else
    skip all "valgrind is missing and could not be installed (as root: apt-get install valgrind)"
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

step_kit() {
  build_optimised --test kit
  HAULOUT_TEST_ALL_SEEDS=1 timeout 3600 cargo test "${OPTIMISED[@]}" --test kit -- --include-ignored
}

step_bad_days() {
  may_skip all timeout 3600 benches/bad_days/run.sh
}

step_simulator() {
  build_simulator
  timeout 1800 cargo test "${OPTIMISED[@]}" --test virtual_time
  timeout 1800 cargo test "${OPTIMISED[@]}" --test rules -- --ignored --skip entries:: --skip long_steps::
  [[ -f sim/regression-seeds.txt ]] || fail "sim/regression-seeds.txt is missing"
  export -f simulate fail
  sed -n '/^#/!s/./--seed &/p' sim/regression-seeds.txt | xargs -P "$(nproc)" -I OPTIONS bash -euo pipefail -c "simulate run OPTIONS"
}

# Each rule has a test or a scenario. So the steps `rules`, `simulator` and this one fail if any one rule is lost from the code.
step_mutants() {
  build_simulator
  simulate mutants --only-rare --seeds 0
  simulate mutants --first --only-quick --seeds 40
}

# All batches run even if one fails. The scenarios of failing seeds are kept in target/failed-seeds.
step_seeds() {
  local first profile scenario unused status=0
  build_simulator
  first=$(first_seed)
  rm -rf target/failed-seeds
  mkdir -p target/failed-seeds
  batch swarm "$first" 600 || status=$?
  batch gentle "$first" 400 || status=$?
  batch store "$first" 600 || status=$?
  batch on-demand "$first" 300 || status=$?
  batch messages "$first" 200 || status=$?
  batch plans "$first" 100 || status=$?
  batch faulty "$first" 200 || status=$?
  batch overrides "$first" 300 || status=$?
  batch balance "$first" 60 || status=$?
  batch singletons "$first" 200 || status=$?
  # Random runs seldom have commands about one durable child that race this closely.
  timeout 600 target/simulation/haulout-sim batch --scenario sim/regressions/store-commands-race.toml \
    --from "$first" --seeds 500 --out target/failed-seeds/racing-commands || status=$?
  # They also seldom have a job in a long outage, an awaited job in a leave, a backlog of several fetches, an unused actor in a move,
  # or a lost commit that has to be reported.
  local -a rare=(on-demand-job-outlasts-an-outage on-demand-job-is-cut-off-from-the-store
    on-demand-jobs-meet-the-leave-of-all-nodes alarm-is-behind-a-backlog actors-meet-a-leave actor-with-work-loses-its-new-owner
    actor-leaves-in-an-outage store-loses-commits-in-a-long-failover)
  for scenario in "${rare[@]}"; do
    timeout 600 target/simulation/haulout-sim batch --scenario "sim/regressions/$scenario.toml" --from "$first" --seeds 20 \
      --out "target/failed-seeds/$scenario" | tee "target/failed-seeds/$scenario.log" || status=$?
  done
  unused=$(unused_invariants swarm)
  for profile in gentle store on-demand messages plans faulty overrides balance singletons "${rare[@]}"; do
    unused=$(comm -12 - <(unused_invariants "$profile") <<<"$unused")
  done
  .ci/judged-shares check target/failed-seeds/*.log || status=$?
  [[ -z $unused ]] || fail "these invariants checked no case: $unused"
  simulate run --seed "$first" --check-determinism
  simulate run --seed "$first" --profile store --check-determinism
  return "$status"
}

# All parts run even if one fails. A failed run on real processes leaves its history and logs in target/failed-histories.
step_histories() {
  local first seeds output status=0 program=target/debug/histories
  local -a package=(--locked --manifest-path tests/histories/Cargo.toml)
  local -x PATH=$PATH:/usr/sbin
  { need ip iproute2 && need nft nftables; } || echo "ip and nft are missing and could not be installed"
  cargo clippy "${package[@]}" --all-targets -- -D warnings
  cargo build "${package[@]}"
  timeout 600 cargo test "${package[@]}"
  first=$(first_seed)

  # The kit uses one core, so its seeds run beside the other parts.
  output=$(mktemp)
  timeout 1800 "$program" kit --from "$first" --seeds 16 >"$output" 2>&1 &
  seeds=$!
  timeout 1200 "$program" planted || status=$?
  may_skip part .ci/postgres timeout 900 "$program" processes --seed "$first" --out target/failed-histories --if-possible || status=$?
  wait "$seeds" || status=$?
  cat "$output"
  rm "$output"
  return "$status"
}

# Prints the first of the new seeds: FIRST_SEED, or a number that is derived from the commit.
first_seed() {
  local commit
  if [[ ${FIRST_SEED-} ]]; then
    echo "$FIRST_SEED"
  elif commit=$(git rev-parse HEAD 2>/dev/null); then
    echo $((16#${commit:0:7}))
  else
    echo "no commit to derive new seeds from; using the default seeds" >&2
    echo 1000000
  fi
}

# Builds the simulator binary along with the tests.
build_simulator() {
  build_optimised --test virtual_time --test rules
}

# Leaves the code of the tests unoptimised, which saves more time than it costs.
build_optimised() {
  RUSTC_WRAPPER=$PWD/.ci/plain-tests cargo test "${OPTIMISED[@]}" "$@" --no-run
}

simulate() {
  # Prints the verdict, or the whole output if the command fails.
  local output status=0
  output=$(timeout 600 target/simulation/haulout-sim "$@" 2>&1) || status=$?
  if ((status)); then fail "haulout-sim $* with exit code $status"$'\n'"$output"; fi
  printf '+ haulout-sim %s\n%s\n' "$*" "$(tail -n 1 <<<"$output")"
}

# batch PROFILE FIRST COUNT
batch() {
  timeout 3600 target/simulation/haulout-sim batch --profile "$1" --from "$2" --seeds "$3" --out "target/failed-seeds/$1" |
    tee "target/failed-seeds/$1.log"
}

# Prints the invariants that checked no case in a profile's batch, one per line.
unused_invariants() {
  sed -n 's/^NOT JUDGED: no case of: //p' "target/failed-seeds/$1.log" | tr -d ' ' | tr , '\n' | sort
}

# Uses the flags of `cargo fuzz build --sanitizer none`, so neither cargo-fuzz nor a nightly toolchain is needed.
build_fuzz_targets() {
  local option
  need c++ g++ || fail "libFuzzer needs a C++ compiler (as root: apt-get install g++)"
  local -x RUSTFLAGS="--cfg fuzzing -Cdebug-assertions -Cpasses=sancov-module -Cllvm-args=-simplifycfg-branch-fold-threshold=0"
  for option in level=4 inline-8bit-counters pc-table trace-compares stack-depth; do
    RUSTFLAGS+=" -Cllvm-args=-sanitizer-coverage-$option"
  done
  # --target keeps the flags away from build scripts. Little simulator code runs here, so it is not worth optimising.
  cargo build --release --locked --target "$host" --manifest-path fuzz/Cargo.toml --bins \
    --config profile.release.package.haulout-sim.opt-level=0
}

fuzz() {
  local target=$1 grown=$2/$1 found=fuzz/artifacts/$1/ limit=-max_total_time=20 output
  # The cluster target is too slow to find anything in 20 s, so it only replays its corpus.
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

# Only exit code 1 means that the checker ran and found a violation. Building with --workspace gives the example the same library as
# the tests, in which rules can be disabled.
broken_example() {
  local status=0
  cargo build --workspace --example service_monitor
  echo "running the example with a protocol rule disabled; it must report a failure:"
  timeout 600 target/debug/examples/service_monitor --break || status=$?
  echo "exit code $status"
  case $status in
    0) fail "the example did not detect two copies of a child" ;;
    1) ;;
    2) fail "the example could not disable the rule" ;;
    101) fail "the example panicked" ;;
    *) fail "the example hung or was killed" ;;
  esac
}
