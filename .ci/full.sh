# shellcheck shell=bash
# The steps that only `.ci/run full` runs. They are slow, need tools other than Rust, or may give different results over time.

step_docs() {
  local -x CARGO_TARGET_DIR=$LINT_TARGET_DIR
  local -x RUSTDOCFLAGS="-D warnings"
  cargo doc --workspace --no-deps --features haulout/testing
  cargo doc -p haulout --no-default-features --no-deps
}

step_released() {
  tests/released/run.sh program
}

step_all_tests() {
  cargo test --workspace --no-run
  timeout 1200 cargo test --workspace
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
  timeout 1200 cargo test --workspace --test accounts --test idle_actors --test logging --test sockets -- --ignored
  timeout 1200 cargo test --workspace --test store_api erased_bytes:: -- --ignored
  timeout 1200 cargo test --workspace --test deployment -- --skip story::
  broken_example
}

step_slowest_tests() {
  timeout 1200 cargo test --workspace --test deploys --test metrics --test rules -- --ignored --skip fifty:: --skip entries::
  timeout 1200 cargo test --workspace --lib -- --ignored --skip runtime::store
  may_skip_with '^(nothing is replayed or spoofed: .*)' part timeout 1200 cargo test --workspace --bench flood
  # The digests of an unoptimised build must be those of an optimised one.
  timeout 1200 cargo test --workspace --test virtual_time in_debug_and_release
}

# Optimised: 63 unoptimised processes need more than two cores, and would take each other for silent.
step_fifty() {
  cargo test --release --test deploys --no-run
  timeout 600 cargo test --release --test deploys fifty:: -- --ignored --nocapture
}

# The default steps check all features together.
step_features() {
  local -x CARGO_TARGET_DIR=$LINT_TARGET_DIR
  local feature
  for feature in doctor json metrics metrics-0-25 postgres postgres-no-provider sqlite testing tokio-util; do
    cargo clippy -p haulout --features "$feature" --lib -- -D warnings
  done
  cargo clippy -p haulout --all-targets -- -D warnings --cfg haulout_not_linux
}

step_mixed_features() {
  local work=target/mixed-features
  rm -rf "$work"
  mkdir -p "$work"
  cargo build -p haulout --example mixed_features --features sqlite
  cp target/debug/examples/mixed_features "$work/with-store"
  cargo run -p haulout --example mixed_features -- "sqlite:$work/store.db" "$work/with-store"
}

step_diagnostics() {
  local package=target/diagnostics source=$PWD/tests/diagnostics/mistakes.rs errors expected
  mkdir -p "$package"
  cp Cargo.lock "$package"
  cat >"$package/Cargo.toml" <<END
[workspace]
[package]
name = "mistakes"
edition = "2024"
[lib]
path = "$source"
[dependencies]
haulout = { path = "$PWD" }
serde = { version = "1", features = ["derive"] }
END
  errors=$(cargo check --manifest-path "$package/Cargo.toml" 2>&1 | grep -E '^error|= note: if') || true
  while read -r expected; do
    grep -F -- "$expected" <<<"$errors" || fail "the compiler did not say: $expected"$'\n'"$errors"
  done < <(sed -n 's|; // error: |\n|; T; s/.*\n//p' "$source")
}

step_installed() {
  need_operator_tools
  cargo install --debug --locked --force --path cli --root target/installed
  cargo test --workspace --test operator --no-run
  HAULOUT_PROGRAM=$PWD/target/installed/bin/haulout timeout 600 cargo test --workspace --test operator -- --ignored guide:: console::
}

step_telemetry() {
  cargo clippy --locked --manifest-path tests/telemetry/Cargo.toml --all-targets -- -D warnings
  timeout 1200 cargo test --locked --manifest-path tests/telemetry/Cargo.toml
}

step_service() {
  cargo clippy --locked --manifest-path tests/service/Cargo.toml --all-targets -- -D warnings
  may_skip part tests/service/run
}

step_optimised() {
  timeout 1200 cargo run --release --example service_monitor
}

step_toolchain() {
  local version cargo=(cargo)
  version=$(rust_version)
  if rustup toolchain list 2>/dev/null | grep "^${version}[.-]" >/dev/null; then
    cargo=(rustup run "$(rustup toolchain list | grep -o "^${version}[.-][^ ]*" | tail -n 1)" cargo)
  elif ! from_conda_forge "rust-$version" "rust=$version"; then
    skip all "Rust $version is missing and could not be installed with micromamba (rustup toolchain install $version)"
    return
  fi
  "${cargo[@]}" --version
  # `--all-targets` leaves out tests with `test = false`.
  "${cargo[@]}" check --locked --workspace --all-targets --test virtual_time --test faults --test deployment --target-dir target/msrv
}

# Nothing is linked or run. The features `postgres` and `sqlite` are left out, because they need a C compiler for the target.
step_platforms() {
  local mac=aarch64-apple-darwin windows=x86_64-pc-windows-msvc version=1.94.0
  local check=(cargo check --locked -p haulout --features 'doctor,metrics,metrics-0-25,testing' --target-dir target/platforms)
  local -x RUSTFLAGS="-D warnings"
  if ! { has_target "$mac" && has_target "$windows"; } &&
    ! from_conda_forge "rust-$version" "rust=$version" "rust-std-$mac=$version" "rust-std-$windows=$version"; then
    skip all "a target is missing and could not be installed with micromamba (rustup target add $mac $windows)"
    return
  fi
  cargo --version
  "${check[@]}" --target "$mac" --lib --bins --examples --tests
  "${check[@]}" --target "$windows" --lib --bins --examples --tests
}

step_windows() {
  local tutorials=(-p haulout-chat -p haulout-consumers -p haulout-wallet)
  beside_native_nodes windows
  # A skip has been recorded above.
  .ci/cross windows timeout 1200 cargo run --example service_monitor
  .ci/cross windows timeout 3600 cargo test --features sqlite,testing
  .ci/cross windows timeout 1800 cargo test "${tutorials[@]}"
}

step_aarch64() {
  beside_native_nodes aarch64
}

step_musl() {
  beside_native_nodes musl
}

# beside_native_nodes PLATFORM: runs tests/mixed_platforms with a build for that platform.
beside_native_nodes() {
  cargo build --workspace --example mixed_platforms
  export -f compare_with_native_build
  may_skip all .ci/cross "$1" bash -euo pipefail -c compare_with_native_build
}

compare_with_native_build() {
  local program=$CARGO_TARGET_DIR/$CARGO_BUILD_TARGET/debug/examples/mixed_platforms
  cargo build --features postgres,sqlite,testing --example mixed_platforms
  if [[ $CARGO_BUILD_TARGET == *windows* ]]; then program+=.exe; fi
  if [[ $CARGO_BUILD_TARGET == *musl ]]; then [[ $(ldd "$program" 2>&1) =~ statically\ linked|not\ a\ dynamic ]]; fi
  # shellcheck disable=SC2086 # the runner is a command with its arguments
  .ci/postgres timeout 900 target/debug/examples/mixed_platforms compare $HAULOUT_TEST_RUNNER "$program"
}

# Root may read and bind what users may not. The user gets a copy of the tracked files, and builds it with this toolchain and these crates.
step_unprivileged() {
  if ((EUID != 0)); then
    step_test
    from_readme cargo run --example service_monitor
    return
  fi
  local home=/tmp/haulout-unprivileged.$$
  # shellcheck disable=SC2064 # the variable is gone when the step exits
  trap "rm -rf '$home'" EXIT
  mkdir -m 755 "$home"
  mkdir "$home"/{.cargo,haulout}
  git ls-files -z | xargs -0 cp --parents -t "$home/haulout"
  cargo fetch --locked
  # The user may not enter root's home directory.
  cp -a --reflink=auto "$(rustc --print sysroot)" "$home/toolchain"
  cargo vendor --locked --offline --respect-source-config "$home/crates" >"$home/.cargo/config.toml"
  chown -R nobody "$home"
  cd "$home/haulout"
  local -a as_user=(setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups
    env -i "HOME=$home" "PATH=$home/toolchain/bin:/usr/bin:/bin" CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=false
    "MALLOC_CONF=${MALLOC_CONF-}")
  ulimit -Sn 256
  timeout 1200 "${as_user[@]}" cargo run --example service_monitor
  timeout 2400 "${as_user[@]}" cargo test --features sqlite,testing
}

step_advisories() {
  if ! command -v cargo-deny >/dev/null && ! from_conda_forge cargo-deny cargo-deny; then
    skip all "cargo-deny is missing and could not be installed with micromamba (cargo install --locked cargo-deny)"
    return
  fi
  # Without --workspace, only the dependencies of the library are checked.
  cargo deny --workspace check --hide-inclusion-graph bans licenses sources
  if timeout 300 cargo deny fetch db; then
    cargo deny --workspace check advisories
  else
    skip part "the advisory database can't be fetched, so advisories and yanked crates were not checked"
  fi
}

# Many users will first try haulout on a Mac.
step_not_linux() {
  local -x RUSTC_WORKSPACE_WRAPPER=$PWD/.ci/not-linux
  cargo test -p haulout --lib
  timeout 1200 cargo run --example service_monitor
}

# Builds each package from its archive, as publishing does, and then checks the library's tests, examples and benchmarks there.
step_package() {
  local name work
  local -a published=(haulout haulout-cli haulout-console haulout-sim)
  # Cargo takes packages from its temporary registry for immutable, and would reuse those of an earlier run in the same directory.
  work=$(mktemp -d)
  cargo package "${published[@]/#/--package=}" --locked --allow-dirty --target-dir "$work"
  for name in "${published[@]}"; do
    mkdir "$work/$name"
    # The packaged files have old timestamps. Without -m, cargo would reuse its build of an earlier package.
    tar -xmf "$work/package/$name"-[0-9]*.crate -C "$work/$name" --strip-components 1
    [[ -s $work/$name/README.md ]] || fail "the package $name has no README.md"
    cmp LICENSE "$work/$name/LICENSE"
  done
  cargo check --all-targets --manifest-path "$work/haulout/Cargo.toml"
  rm -r "$work"
}

# Checks only that the benchmark runs. It is built unoptimised, so its timings are meaningless.
step_peers() {
  cargo run --locked --manifest-path benches/peers/Cargo.toml -- --quick
}

step_released_api() {
  # Without the newest release in the history, there is nothing to compare with.
  local extent=part
  git cat-file -e "$(tail -n 1 tests/released/revisions | cut -d ' ' -f 2)" 2>/dev/null || extent=all
  may_skip "$extent" tests/released/run.sh baseline
  may_skip part tests/released/run.sh types
}

# Optimised, because some of the ignored tests run thousands of seeds.
step_released_kit() {
  local -x KIT_PROFILE=simulation
  may_skip all tests/released/run.sh kit --include-ignored
}

step_mixed_versions() {
  need sqlite3 sqlite3 || fail "the version of the store is read by sqlite3 (as root: apt-get install sqlite3)"
  may_skip part tests/released/run.sh cluster
}

# Kills a pod, deploys, scales to zero and back, and checks that every job runs once. The tests report it if they can't create
# namespaces.
step_containers() {
  need ip iproute2 || echo "ip is missing and could not be installed"
  cargo test --workspace --test deployment --no-run
  may_skip all timeout 600 cargo test --quiet --workspace --test deployment -- --nocapture --test-threads=1 story::
}

step_kubernetes() {
  local -a isolated=(unshare --net --pid --fork --kill-child)
  if ((EUID != 0)); then isolated+=(--map-root-user); fi
  if ! { need ip iproute2 && need openssl openssl && "${isolated[@]}" true; }; then
    skip all "the control plane needs ip, openssl and permission to create network namespaces"
  elif ! command -v kube-apiserver >/dev/null && ! from_conda_forge kubernetes kubernetes-server kubernetes-client etcd; then
    skip all "the programs of Kubernetes and etcd are missing and could not be installed with micromamba"
  else
    timeout -s KILL 600 "${isolated[@]}" tests/deployment/control-plane
  fi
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
  local bank=(cargo test --profile simulation -p haulout --features testing,tokio-util --test kit)
  "${bank[@]}" --no-run
  HAULOUT_TEST_ALL_SEEDS=1 timeout 1800 "${bank[@]}" -- --include-ignored
  timeout 1200 cargo test --workspace --test chat -- --ignored faults::
}

step_bad_days() {
  may_skip all timeout 3600 benches/bad_days/run.sh
}

step_simulator() {
  build_simulator
  timeout 1200 cargo test --profile simulation -p haulout-sim --test virtual_time --test rules
  [[ -f sim/regression-seeds.txt ]] || fail "sim/regression-seeds.txt is missing"
  export -f simulate fail
  sed -n '/^#/!s/./--seed &/p' sim/regression-seeds.txt | xargs -P "$(nproc)" -I OPTIONS bash -euo pipefail -c "simulate run OPTIONS"
}

# Each rule has a test or a scenario, so this fails if any one rule is lost from the code.
step_mutants() {
  build_simulator
  timeout 1200 cargo test --profile simulation -p haulout-sim --test rules entries:: -- --include-ignored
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
  # Random runs seldom have commands about one durable child that race this closely.
  timeout 600 target/simulation/haulout-sim batch --scenario sim/regressions/store-terminate-overtakes-an-update.toml \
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
  for profile in gentle store on-demand messages plans faulty overrides balance "${rare[@]}"; do
    unused=$(comm -12 - <(unused_invariants "$profile") <<<"$unused")
  done
  .ci/judged-shares check target/failed-seeds/*.log || status=$?
  [[ -z $unused ]] || fail "these invariants checked no case: $unused"
  simulate run --seed "$first" --check-determinism
  simulate run --seed "$first" --profile store --check-determinism
  return "$status"
}

# All parts run even if one fails. A failed run on real processes leaves its history and logs in target/failed-seeds.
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
  may_skip part .ci/postgres timeout 900 "$program" processes --seed "$first" --out target/failed-seeds --if-possible || status=$?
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
  RUSTC_WRAPPER=$PWD/.ci/plain-tests cargo test --profile simulation -p haulout-sim --test virtual_time --test rules --no-run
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
