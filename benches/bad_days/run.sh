#!/usr/bin/env bash
# Compares two revisions, and the protections with being off, on random bad days. See "bad_days" in benches/README.md.
#   run.sh [PREVIOUS [CURRENT]] [OPTION...]
# PREVIOUS and CURRENT are the newest release, later revisions of git, or `today` for the working tree. The defaults are the newest
# release and `today`. The options are --from SEED, --days COUNT, and --only with any of
# release,balanced-release,shedding,quarantine,reserves,balancing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
work=$CARGO_TARGET_DIR/bad-days
mkdir -p "$work"

# Builds the program with these options of cargo, and copies it to $program.
compile() {
  local built
  built=$(cargo build --profile simulation "$@" --bench bad_days --message-format json-render-diagnostics |
    sed -n 's/.*"executable":"\([^"]*\/bad_days-[^"]*\)".*/\1/p')
  cp -f "$built" "$program"
}

# Builds today's benchmark against the library of a commit. The tree and its build are kept, so that the library is compiled only once.
compile_against() {
  local commit=$1 target=$2
  local tree=$work/$commit
  if [[ ! -d $tree ]]; then
    mkdir -p "$tree.part"
    git archive "$commit" | tar -x -C "$tree.part"
    mv "$tree.part" "$tree"
  fi
  rm -rf "$tree/benches/bad_days"
  cp -a benches/bad_days "$tree/benches/"
  compile --manifest-path "$tree/Cargo.toml" --target-dir "$target" -p haulout --features testing
}

# Builds the program against a release, another revision or `today`, and sets $program to its path.
build() {
  local name=$1 commit
  program=$work/$name
  commit=$(awk -v name="$name" '$1 == name { print $2 }' tests/released/revisions)
  if [[ $name == today ]]; then
    # With these options, today's library is the one that the other optimised steps in .ci/full.sh build.
    compile -p haulout -p haulout-sim --features haulout/testing
  elif [[ -n $commit ]]; then
    if ! git cat-file -e "$commit" 2>/dev/null; then
      echo "skipped: the git history lacks $name"
      exit 0
    fi
    # Releases differ in their versions, so they can share a target directory and the dependencies in it.
    compile_against "$commit" "$work/releases"
  elif commit=$(git rev-parse --verify --quiet "$name^{commit}"); then
    program=$work/revision-$commit
    # In one target directory, cargo takes two trees with the same version for the same package, and would build only one of them.
    compile_against "$commit" "$work/target-$commit"
  else
    echo "$name is neither a release in tests/released/revisions nor a revision of git" >&2
    exit 2
  fi
}

revisions=()
while (($# > 0)) && [[ $1 != -* ]]; do
  revisions+=("$1")
  shift
done
if ((${#revisions[@]} > 2)); then
  echo "expected at most two revisions, not ${revisions[*]}" >&2
  exit 2
fi
build "${revisions[0]-$(tail -n 1 tests/released/revisions | cut -d ' ' -f 1)}"
previous=$program
build "${revisions[1]-today}"
current=$program
exec "$current" compare --previous "$previous" --current "$current" \
  --invoked-as "benches/bad_days/run.sh${revisions[*]+ ${revisions[*]}}" "$@"
