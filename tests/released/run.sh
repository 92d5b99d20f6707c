#!/usr/bin/env bash
# Shows that what the released revision has keeps working; see the README beside this file.
#   run.sh           all of these:
#   run.sh program   a program written for it compiles and holds here, and compiles there
#   run.sh types     cargo-semver-checks finds no change that could break another program, where it is installed
#   run.sh cluster   nodes of both revisions form one cluster
#   run.sh bench     by itself only: builds its benchmark `cluster`, and prints the path of the program
# Needs cargo, bash, coreutils, and git with the history.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# One for all, so that dependencies are built once.
export CARGO_TARGET_DIR=$PWD/target
released=$(<tests/released/revision)
there=$PWD/target/released/$released
# Unoptimised, since they mostly wait. What the released revision takes for impossible does not end its users' processes either.
as_released=(--config profile.dev.package.haulout.debug-assertions=false)

main() {
  # What this revision is built with. A lock file of its own would go out of date with every change of that.
  cp Cargo.lock tests/released/Cargo.lock
  case ${1-all} in
    program) program ;;
    types) types ;;
    cluster) cluster ;;
    bench) bench ;;
    all)
      program
      types
      cluster
      ;;
    *)
      sed -n 's/^#   //p' "${BASH_SOURCE[0]}"
      exit 2
      ;;
  esac
}

program() {
  cargo test --manifest-path tests/released/Cargo.toml
  if has_history; then
    lay_out
    echo "the same program against ${released:0:7}:"
    cargo check --tests --workspace --exclude released-programs --manifest-path "$there/tests/released/Cargo.toml"
  fi
}

# The hidden module `proto` is left out by the tool, and one of its rules by Cargo.toml.
types() {
  if ! command -v cargo-semver-checks >/dev/null; then
    echo "skipped: cargo-semver-checks is not installed (cargo install --locked cargo-semver-checks)"
  elif has_history; then
    lay_out
    cargo semver-checks --package haulout --baseline-root "$there" --release-type minor \
      --only-explicit-features --features runtime,metrics,doctor
  fi
}

cluster() {
  if has_history; then
    lay_out
    build_service "$there" released
    build_service "$PWD" todays
    build_service "$PWD" next next
    cargo run "${as_released[@]}" --manifest-path tests/released/Cargo.toml --bin mixed-cluster -- \
      target/released/service-released target/released/service-todays target/released/service-next
  fi
}

bench() {
  has_history >&2
  lay_out
  # In a folder of its own: no build of this revision may take its place.
  cargo bench --no-run --bench cluster --manifest-path "$there/Cargo.toml" --target-dir target/released/bench \
    --message-format json-render-diagnostics | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' | tail -n 1
}

build_service() {
  local tree=$1 name=$2 program=${3-service}
  cargo build "${as_released[@]}" --manifest-path "$tree/tests/released/Cargo.toml" --bin "$program"
  # Both builds have one name, so the second takes the place of the first.
  cp "target/debug/$program" "target/released/service-$name"
}

# Whether the released revision can be had; says why where it can't. Where the history should have it, that is a failure.
has_history() {
  if [[ ! -e .git ]] || ! command -v git >/dev/null; then
    echo "skipped: there is no git history here to take ${released:0:7} from"
    return 1
  fi
  if git cat-file -e "$released^{commit}"; then return 0; fi
  if [[ $(git rev-parse --is-shallow-repository) == true ]]; then
    echo "skipped: the history is shallow and does not reach back to ${released:0:7} (git fetch --unshallow)"
    return 1
  fi
  echo "FAILED: git does not find ${released:0:7}, which tests/released/revision names"
  exit 1
}

# Lays the released revision out under target/, with this folder in it as it is here.
lay_out() {
  if [[ ! -d $there ]]; then
    rm -rf "$there.part"
    mkdir -p "$there.part"
    GIT_INDEX_FILE=$there.index git read-tree "$released"
    GIT_INDEX_FILE=$there.index git checkout-index --all --prefix="$there.part/"
    mv "$there.part" "$there"
  fi
  rm -rf "$there/tests/released"
  mkdir "$there/tests/released"
  # Not what cargo may have built here. Times are kept, so that only what has changed is compiled again.
  cp -a tests/released/{Cargo.toml,clippy.toml,cluster,interface,programs,simulator} "$there/tests/released/"
  # It has what came later.
  rm "$there/tests/released/cluster/src/bin/next.rs"
  cp "$there/Cargo.lock" "$there/tests/released/"
}

main "$@"
