# shellcheck shell=bash
# The steps that `.ci/run release` adds: other platforms and toolchains, packaging, and the longest random runs.

step_chaos() {
  build_optimised --test kit
  HAULOUT_TEST_LONG_RUNS=1 timeout 10800 cargo test "${OPTIMISED[@]}" --test kit -- --include-ignored "${LONG_KIT_TESTS[@]}"
}

step_chat_chaos() {
  cargo test --workspace --test chat --no-run
  timeout 1200 cargo test --workspace --test chat -- --ignored faults::
}

# It runs almost all tests of the rules once more, each in a process of its own.
step_rule_entries() {
  build_simulator
  timeout 1200 cargo test "${OPTIMISED[@]}" --test rules entries:: -- --ignored
}

# The default steps check all features together.
step_features() {
  local -x CARGO_TARGET_DIR=$LINT_TARGET_DIR
  local feature
  for feature in cron doctor json metrics metrics-0-25 postgres postgres-no-provider sqlite testing tokio-util; do
    cargo clippy -p haulout --features "$feature" --lib -- -D warnings
  done
  cargo clippy -p haulout --all-targets -- -D warnings --cfg haulout_not_linux
}

# Cargo.toml allows a range of rusqlite, of which the lock file has only one version. A package that asks for rusqlite itself builds both
# ends. The step fails when a later rusqlite is published, so that the range gets extended.
step_rusqlite() {
  local package=target/rusqlite range oldest end newest version
  range=$(sed -n 's/^rusqlite = { version = "\([^"]*\)".*/\1/p' Cargo.toml)
  [[ $range =~ ^\>=0\.([0-9]+),\ \<0\.([0-9]+)$ ]] || fail "Cargo.toml must give rusqlite a range such as '>=0.38, <0.45', not '$range'"
  oldest=0.${BASH_REMATCH[1]}.0
  end=0.$((BASH_REMATCH[2] - 1))
  # Inside a workspace, cargo would report the version in the lock file.
  newest=$(cd / && cargo info --quiet --color never rusqlite | sed -n 's/^version: \([^ ]*\).*/\1/p')
  [[ ${newest%.*} == "$end" ]] || fail "the newest rusqlite is '$newest', but the range ends at $end: correct the manifests and the docs"

  mkdir -p "$package"
  echo 'pub use {haulout, rusqlite};' >"$package/lib.rs"
  for version in "$oldest" "$newest"; do
    echo "rusqlite $version"
    cp Cargo.lock "$package"
    cat >"$package/Cargo.toml" <<END
[workspace]
[package]
name = "with-rusqlite"
edition = "2024"
[lib]
path = "lib.rs"
[dependencies]
haulout = { path = "$PWD", features = ["sqlite"] }
rusqlite = { version = "=$version", default-features = false }
END
    cargo check --manifest-path "$package/Cargo.toml" --target-dir "$package/target"
    [[ $(grep -c '^name = "rusqlite"$' "$package/Cargo.lock") == 1 ]] || fail "haulout was built with another rusqlite than $version"
  done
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
  need ip iproute2 || echo "ip is missing and could not be installed"
  cargo install --debug --locked --force --path cli --root target/installed
  cargo test --workspace --test operator --no-run
  local -x HAULOUT_PROGRAM=$PWD/target/installed/bin/haulout
  may_skip part .ci/postgres timeout 600 cargo test --workspace --test operator -- --ignored --show-output guide:: console::
}

step_telemetry() {
  cargo clippy --locked --manifest-path tests/telemetry/Cargo.toml --all-targets -- -D warnings
  timeout 1200 cargo test --locked --manifest-path tests/telemetry/Cargo.toml
}

step_service() {
  cargo clippy --locked --manifest-path tests/service/Cargo.toml --all-targets -- -D warnings
  may_skip part tests/service/run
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
  local mac=aarch64-apple-darwin windows=x86_64-pc-windows-msvc version=1.100.1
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
  build_mixed_platforms
  export -f build_mixed_platforms compare_with_native_build
  may_skip all .ci/cross "$1" bash -euo pipefail -c compare_with_native_build
}

# Both builds need the same features. The feature `metrics` adds a task to each node, which can change the digest of a seed.
build_mixed_platforms() {
  cargo build --features postgres,sqlite,testing --example mixed_platforms
}

compare_with_native_build() {
  local program=$CARGO_TARGET_DIR/$CARGO_BUILD_TARGET/debug/examples/mixed_platforms
  build_mixed_platforms
  if [[ $CARGO_BUILD_TARGET == *windows* ]]; then program+=.exe; fi
  if [[ $CARGO_BUILD_TARGET == *musl ]]; then [[ $(ldd "$program" 2>&1) =~ statically\ linked|not\ a\ dynamic ]]; fi
  # shellcheck disable=SC2086 # the runner is a command with its arguments
  .ci/postgres timeout 900 target/debug/examples/mixed_platforms compare $HAULOUT_TEST_RUNNER "$program"
}

# Root may read and bind what users may not. Cargo builds as usual, and starts each program as the user `nobody`. That user can't read the
# programs of the doc tests, so those are left out.
step_unprivileged() {
  local runner
  local -a as_user=(setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups) options=()
  if ((EUID == 0)); then
    if ! "${as_user[@]}" test -r "$PWD/Cargo.toml"; then
      skip all "the user nobody can't read this checkout"
      return
    fi
    runner=$(printf '"%s",' "${as_user[@]}" env HOME=/nonexistent)
    options=(--config "target.'cfg(all())'.runner = [$runner]")
  fi
  cargo build --example service_monitor
  cargo test --features sqlite,testing --no-run
  ulimit -Sn 256
  timeout 1200 cargo "${options[@]}" run --example service_monitor
  timeout 1200 cargo "${options[@]}" test --features sqlite,testing --tests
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
    skip offline "the advisory database can't be fetched, so advisories and yanked crates were not checked"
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
  # The tool reads the output of rustdoc, so a new version of Rust may need a newer one.
  command -v cargo-semver-checks >/dev/null || from_crates_io cargo-semver-checks 0.51.0
  may_skip all tests/released/run.sh types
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
