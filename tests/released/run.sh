#!/usr/bin/env bash
# Checks today's tree against the released revisions in the file `revisions`; see the README beside this file.
#   run.sh                            all of these but bench:
#   run.sh program [OPTION...]        the programs written for the releases compile and pass against today's tree
#   run.sh lint                       rustfmt and clippy on this folder
#   run.sh baseline [VERSION]         each program compiles against its own release
#   run.sh types [VERSION]            cargo-semver-checks finds no breaking change since any release, where it is installed
#   run.sh cluster [VERSION]          nodes of each release form one cluster with today's
#   run.sh kit [VERSION] [OPTION...]  a release's own tests of the kit (default: the newest) pass against today's library
#   run.sh bench [REVISION]           builds the benchmark `cluster` of a version or a commit (default: the first) and prints its path
#   VERSION selects one release. Each OPTION goes to the tests, such as a part of a name or --include-ignored.
# Needs cargo, bash, coreutils, git with the history, sqlite3, and what .ci/postgres needs.
set -euo pipefail
# Before `cd`, since it may be relative.
if [[ -n ${CARGO_TARGET_DIR-} && $CARGO_TARGET_DIR != /* ]]; then CARGO_TARGET_DIR=$PWD/$CARGO_TARGET_DIR; fi
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# One for all builds, so that dependencies are built once.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
work=$CARGO_TARGET_DIR/released
here=(--manifest-path tests/released/Cargo.toml)
# The packages whose sources are in this folder.
own=(--package released-interface --package released-simulator --package mixed-cluster)
# The manifest of `mixed-cluster` can't name these features, because releases before 0.1.2 lack them.
with_store=--features=haulout/postgres,haulout/sqlite
# Nor can any manifest name this one, which releases before 0.1.3 lack.
with_kit=--features=haulout/testing
# Nor these, which releases before 0.1.8 lack. `postgres` implies the second one, so naming it only checks that it still exists.
with_integrations=--features=haulout/tokio-util,haulout/postgres-no-provider
# Unoptimised, since the nodes mostly wait, but without debug assertions, as users run them.
as_released=(--config profile.dev.package.haulout.debug-assertions=false)

main() {
  # The versions that today's tree is built with. A lock file of its own would go out of date with every change of those.
  # `kit` needs none, and may run beside another command.
  if [[ ${1-} != kit ]]; then cp Cargo.lock tests/released/Cargo.lock; fi
  case ${1-all} in
    program | lint | baseline | types | cluster | kit) "$@" ;;
    bench) bench "${2-}" ;;
    all) for step in program lint baseline types cluster kit; do "$step"; done ;;
    *)
      sed -n 's/^#   //p' tests/released/run.sh
      exit 2
      ;;
  esac
}

program() {
  .ci/postgres cargo test "${here[@]}" --workspace --exclude mixed-cluster "$with_kit" "$with_integrations" -- "$@"
}

lint() {
  cargo fmt "${here[@]}" "${own[@]}" --package released-operator --check
  cargo clippy "${here[@]}" "${own[@]}" --package released-operator --all-targets --all-features "$with_kit" "$with_integrations" \
    -- -D warnings
}

baseline() {
  for_each_release baseline_of "${1-}"
}

baseline_of() {
  local version=$1 tree=$2 packages=("${own[@]}")
  if has_store "$version"; then packages+=(--package released-operator); fi
  if has_actors "$version"; then packages+=("$with_kit"); fi
  if has_singletons "$version"; then packages+=("$with_integrations"); fi
  echo "the program for $version against $version:"
  cargo check --manifest-path "$tree/tests/released/Cargo.toml" "${packages[@]}" --all-targets \
    --no-default-features --features "$(feature "$version")"
}

types() {
  if command -v cargo-semver-checks >/dev/null; then
    for_each_release types_of "${1-}"
  else
    echo "skipped: cargo-semver-checks is not installed (cargo install --locked cargo-semver-checks)"
  fi
}

# The tool leaves out the hidden module `proto`, and Cargo.toml disables one of its rules.
types_of() {
  local version=$1 tree=$2 features=runtime,metrics,doctor report=$work/types-$1.txt
  if has_store "$version"; then features+=,metrics-0-25,postgres,sqlite; fi
  if has_actors "$version"; then features+=,testing; fi
  if has_singletons "$version"; then features+=,tokio-util; fi
  echo "today's types against $version:"
  if cargo semver-checks --package haulout --baseline-root "$tree" --release-type minor --color never \
    --only-explicit-features --features "$features" | tee "$report"; then
    return
  fi
  has_only_the_known_break "$version" "$report" || exit 1
  echo "that is the one known difference from $version: see docs/upgrading.md"
}

# Whether the only failure in a report of cargo-semver-checks is the discriminant of `TaskWait::Other`. Three releases gave that variant
# three different values, so no value agrees with all of them.
has_only_the_known_break() {
  local version=$1 report=$2 failures
  [[ $version == 0.1.[56] ]] || return 1
  failures=$(awk '/^--- / { is_failure = ($2 == "failure") } is_failure && /^  [^ ]/' "$report")
  [[ ${failures% in *} =~ ^"  variant TaskWait::Other "(9|13)" -> 14"$ ]]
}

cluster() {
  # Before the long builds.
  if [[ ${1-} ]]; then require_release "$1"; fi
  cargo test "${as_released[@]}" "${here[@]}" --package mixed-cluster "$with_store"
  build_services "$PWD" today "$with_store"
  for_each_release cluster_with "${1-}"
}

cluster_with() {
  local version=$1 tree=$2
  local released=$work/bin/$version today=$work/bin/today features=(--no-default-features --features "$(feature "$version")")
  if has_store "$version"; then features+=("$with_store"); fi
  build_services "$tree" "$version" "${features[@]}"
  # In the scenario with saves, messages must wait for released nodes. So those run the service as it was written for 0.1.2.
  if has_store "$version"; then build_services "$tree" "$version/plain" --no-default-features --features v0_1_2 "$with_store"; fi
  echo "$version beside today's tree:"
  "$today/mixed-cluster" "$released/service" "$today/service" "$today/next"
  if has_store "$version"; then
    .ci/postgres "$today/mixed-cluster" --saves "$released/plain/savers" "$today/savers"
  else
    "$today/mixed-cluster" --store "$released/service" "$today/stored"
  fi
  if has_actors "$version"; then .ci/postgres "$today/mixed-cluster" --transfers "$released/bank" "$today/bank"; fi
  if has_tasks "$version"; then .ci/postgres "$today/mixed-cluster" --payments "$released/wallets" "$today/wallets"; fi
  if has_waits "$version"; then .ci/postgres "$today/mixed-cluster" --waits "$released/queues" "$today/queues"; fi
  # 0.1.0 has neither calls nor state transfer.
  if [[ $version != 0.1.0 ]]; then "$today/mixed-cluster" --calls "$released/counters" "$today/counters"; fi
}

# Builds programs of the package `mixed-cluster` in a tree, and copies them to $work/bin/NAME, because the next build overwrites them.
build_services() {
  local tree=$1 name=$2 programs
  shift 2
  case $name in
    today) programs=(service counters next stored savers bank wallets queues mixed-cluster) ;;
    0.1.0) programs=(service) ;;
    0.1.[12]) programs=(service counters) ;;
    0.1.3) programs=(service counters bank) ;;
    0.1.4) programs=(service counters bank wallets) ;;
    */plain) programs=(savers) ;;
    *) programs=(service counters bank wallets queues) ;;
  esac
  cargo build "${as_released[@]}" --manifest-path "$tree/tests/released/Cargo.toml" --package mixed-cluster \
    "${programs[@]/#/--bin=}" "$@"
  mkdir -p "$work/bin/$name"
  cp "${programs[@]/#/$CARGO_TARGET_DIR/debug/}" "$work/bin/$name/"
}

kit() {
  local version commit
  read -r version commit < <(tail -n 1 tests/released/revisions)
  if [[ ${1-} == [0-9]* ]]; then
    version=$1
    shift
    require_release "$version"
    commit=$(sed -n "s/^$version //p" tests/released/revisions)
  fi
  if ! has_actors "$version"; then
    echo "$version has no test kit" >&2
    exit 2
  fi
  if has_history "$commit"; then
    check_out "$commit"
    tests/released/kit/compare "$version" "$work/$commit" "$@"
  fi
}

bench() {
  local wanted=$1 version commit
  while read -r version commit; do
    if [[ $version == "$wanted" || $commit == "$wanted"* ]]; then break; fi
  done <tests/released/revisions
  if [[ -z $commit ]]; then
    echo "$wanted is not in tests/released/revisions" >&2
    exit 2
  fi
  has_history "$commit" >&2
  lay_out "$commit"
  # A target directory for each revision: their executables have the same name.
  cargo bench --no-run --bench cluster --manifest-path "$work/$commit/Cargo.toml" --target-dir "$work/bench/$version" \
    --message-format json-render-diagnostics | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' | tail -n 1
}

# The cargo feature that enables the code for a release: v0_1_1 for 0.1.1.
feature() {
  echo "v${1//./_}"
}

# Whether a release has the store, the console and the program `haulout`.
has_store() {
  [[ $1 != 0.1.[01] ]]
}

# Whether a release has actors, durable messages and the test kit.
has_actors() {
  [[ $1 != 0.1.[012] ]]
}

# Whether a release has tasks, tables, keys and messages from outside.
has_tasks() {
  [[ $1 != 0.1.[0123] ]]
}

# Whether a release has tasks that wait for a time or a limit, and dormant actors.
has_waits() {
  [[ $1 != 0.1.[01234] ]]
}

# Whether a release has singletons and the features `tokio-util` and `postgres-no-provider`.
has_singletons() {
  [[ $1 != 0.1.[01234567] ]]
}

# Exits unless a version is that of a release.
require_release() {
  if ! cut -d ' ' -f 1 tests/released/revisions | grep -xF -- "$1" >/dev/null; then
    echo "$1 is not in tests/released/revisions" >&2
    exit 2
  fi
}

# for_each_release FUNCTION VERSION: calls the function with the version and the tree of each release that the history has. A VERSION that
# is not empty selects one release.
for_each_release() {
  local wanted=$2 version commit
  if [[ $wanted ]]; then require_release "$wanted"; fi
  while read -r -u 3 version commit; do
    if [[ $wanted && $version != "$wanted" ]]; then continue; fi
    if has_history "$commit"; then
      lay_out "$commit"
      "$1" "$version" "$work/$commit"
    fi
  done 3<tests/released/revisions
}

# Whether a commit is available; prints why not. It is a failure if a full history lacks it.
has_history() {
  local commit=$1
  if [[ ! -e .git ]] || ! command -v git >/dev/null; then
    echo "skipped: there is no git history here to take ${commit:0:7} from"
    return 1
  fi
  if git cat-file -e "$commit^{commit}"; then return 0; fi
  if [[ $(git rev-parse --is-shallow-repository) == true ]]; then
    echo "skipped: the history is shallow and does not reach back to ${commit:0:7} (git fetch --unshallow)"
    return 1
  fi
  echo "FAILED: git does not find ${commit:0:7}, which tests/released/revisions names"
  exit 1
}

# Checks a commit out to $work/COMMIT, unless it is there already.
check_out() {
  local commit=$1 tree=$work/$1 part
  if [[ -d $tree ]]; then return; fi
  mkdir -p "$work"
  part=$(mktemp -d "$tree.part.XXXXXX")
  GIT_INDEX_FILE=$part/index git read-tree "$commit"
  GIT_INDEX_FILE=$part/index git checkout-index --all --prefix="$part/tree/"
  # Another run may have been quicker.
  mv -T "$part/tree" "$tree" 2>/dev/null || [[ -d $tree ]]
  rm -r "$part"
}

# Checks a commit out, and replaces its copy of this folder by today's.
lay_out() {
  local tree=$work/$1
  check_out "$1"
  rm -rf "$tree/tests/released"
  mkdir "$tree/tests/released"
  # Only the sources. Their times are kept, so that only what has changed is compiled again.
  cp -a tests/released/{Cargo.toml,clippy.toml,cluster,interface,programs,simulator} "$tree/tests/released/"
  if [[ -d $tree/console ]]; then
    cp -a tests/released/operator "$tree/tests/released/"
  else
    # That package and its dependencies need 0.1.2.
    sed 's/"operator", //; /^postgres-protocol\./d; /^sha2\./d' tests/released/Cargo.toml >"$tree/tests/released/Cargo.toml"
  fi
  cp "$tree/Cargo.lock" "$tree/tests/released/"
}

main "$@"
