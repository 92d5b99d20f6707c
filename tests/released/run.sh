#!/usr/bin/env bash
# Checks today's tree against the previous release, which is the last one in the file `revisions`. See the README beside this file.
#   run.sh                         all of these but bench:
#   run.sh cluster [SCENARIO...]   nodes of the previous release form one cluster with today's
#   run.sh refusal                 today's nodes refuse those of the release before the previous one
#   run.sh manual                  the previous release's examples and documentation tests pass against today's library
#   run.sh kit [OPTION...]         so do its tests of the kit. Each OPTION goes to the tests, such as a part of a name.
#   run.sh types                   cargo-semver-checks finds no breaking change but those that the changelog names
#   run.sh bench                   builds the previous release's benchmark `cluster`, and prints its path
# Needs cargo, bash, coreutils, git with the history, sqlite3, and what .ci/postgres needs.
set -euo pipefail
# Before `cd`, since it may be relative.
if [[ -n ${CARGO_TARGET_DIR-} && $CARGO_TARGET_DIR != /* ]]; then CARGO_TARGET_DIR=$PWD/$CARGO_TARGET_DIR; fi
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# One for all builds, so that dependencies are built once.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
work=$CARGO_TARGET_DIR/released
services=tests/released/previous/cluster
read -r version commit < <(tail -n 1 tests/released/revisions)
tree=$work/$commit
# shellcheck source=tests/released/previous/upgrade.sh
source tests/released/previous/upgrade.sh

main() {
  case ${1-all} in
    cluster | refusal | manual | kit | types | bench) ;;
    all)
      for step in cluster refusal manual kit types; do tests/released/run.sh "$step"; done
      return
      ;;
    *)
      sed -n 's/^#   //p' tests/released/run.sh
      exit 2
      ;;
  esac
  # In one build directory, cargo takes two workspaces with the same version for the same one, and would build only one of them.
  if grep -qxF "version = \"$version\"" Cargo.toml; then
    echo "FAILED: Cargo.toml still has the released version $version. Set the next version first." >&2
    exit 1
  fi
  has_history "$commit" >&2 || return 0
  check_out "$commit"
  "$@"
}

cluster() {
  add_services "$tree"
  build_all "$tree" "$version"
  build_all . today
  echo "$version beside today's tree:"
  .ci/postgres "$work/bin/today/debug/mixed-cluster" "$work/bin/$version/debug" "$work/bin/today/debug" "$@"
}

refusal() {
  local old_version old_commit
  read -r old_version old_commit < <(tail -n 2 tests/released/revisions)
  has_history "$old_commit" || return 0
  check_out "$old_commit"
  add_services "$work/$old_commit"
  build "$work/$old_commit" "$old_version" --package mixed-cluster --features services --bin counters
  build_all . today
  echo "$old_version beside today's tree:"
  "$work/bin/today/debug/mixed-cluster" "$work/bin/$old_version/debug" "$work/bin/today/debug" refusal
}

manual() {
  upgrade_programs "$tree"
  tests/released/previous/manual/compare "$version" "$tree"
}

kit() {
  upgrade_programs "$tree"
  tests/released/previous/kit/compare "$version" "$tree" "$@"
}

types() {
  tests/released/previous/types/compare "$version" "$tree"
}

bench() {
  cargo bench --no-run --bench cluster --manifest-path "$tree/Cargo.toml" --target-dir "$work/bench/$version" \
    --message-format json-render-diagnostics | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' | tail -n 1
}

# build_all TREE NAME: builds all services, their checker and the program `haulout` on one build of the library.
build_all() {
  build "$1" "$2" --package mixed-cluster --package haulout-cli --features mixed-cluster/store --bins
}

# build TREE NAME OPTION...: builds programs in $work/bin/NAME/debug, where those of other revisions can't overwrite them.
build() {
  # Cargo keeps everything but the programs in this directory, so all revisions share the dependencies.
  local -x CARGO_BUILD_BUILD_DIR=$CARGO_TARGET_DIR
  # Unoptimised, since the nodes mostly wait, but without debug assertions, as users run them.
  cargo build --config profile.dev.package.haulout.debug-assertions=false --manifest-path "$1/Cargo.toml" \
    --target-dir "$work/bin/$2" "${@:3}"
}

# add_services TREE: makes today's services a member of a release's workspace.
add_services() {
  rm -rf "${1:?}/$services"
  mkdir -p "$1/$services"
  # The times of the files are kept, so that only what has changed is compiled again.
  cp -a "$services"/{Cargo.toml,src} "$1/$services/"
  grep -qF "\"$services\"" "$1/Cargo.toml" || sed -i "s|^members = \[|&\"$services\", |" "$1/Cargo.toml"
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

main "$@"
