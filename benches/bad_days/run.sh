#!/usr/bin/env bash
# Compares two revisions, and each protection with being off, on random bad days. See "bad_days" in benches/README.md.
#   run.sh [PREVIOUS [CURRENT]] [OPTION...]
# PREVIOUS and CURRENT are releases from 0.1.6 on, or `today`. The defaults are the newest release and `today`. The options are --from SEED,
# --days COUNT, and --only with any of release,shedding,quarantine,reserves,balancing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
work=$CARGO_TARGET_DIR/bad-days

# Builds the program against a release or `today`, as $work/NAME.
build() {
  local name=$1 tree=. target=$CARGO_TARGET_DIR commit program
  # With these features and the profile below, today's library is the one that the step `kit` builds.
  local features=testing,tokio-util
  if [[ $name != today ]]; then
    commit=$(sed -n "s/^$name //p" tests/released/revisions)
    if [[ -z $commit ]]; then
      echo "$name is not in tests/released/revisions" >&2
      exit 2
    fi
    if ! git cat-file -e "$commit" 2>/dev/null; then
      echo "skipped: the git history lacks $name"
      exit 0
    fi
    # Releases before 0.1.8 lack the other one.
    features=testing
    tree=$work/$commit
    # In one target directory, cargo takes two trees with the same version for the same package, and would build only one of them.
    target=$work/releases
    if [[ ! -d $tree ]]; then
      mkdir -p "$tree.part"
      git archive "$commit" | tar -x -C "$tree.part"
      grep -q '"bad_days"' "$tree.part/Cargo.toml" || printf '\n[[bench]]\nname = "bad_days"\nharness = false\n' >>"$tree.part/Cargo.toml"
      mv "$tree.part" "$tree"
    fi
    rm -rf "$tree/benches/bad_days"
    cp -a benches/bad_days "$tree/benches/"
  fi
  program=$(cargo build --manifest-path "$tree/Cargo.toml" --profile simulation -p haulout --features "$features" --bench bad_days \
    --target-dir "$target" --message-format json-render-diagnostics | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p' | tail -n 1)
  mkdir -p "$work"
  cp -f "$program" "$work/$name"
}

versions=()
while [[ ${1-} == [0-9]* || ${1-} == today ]]; do
  versions+=("$1")
  shift
done
if ((${#versions[@]} > 2)); then
  echo "expected at most two revisions, not ${versions[*]}" >&2
  exit 2
fi
previous=${versions[0]-$(tail -n 1 tests/released/revisions | cut -d ' ' -f 1)}
current=${versions[1]-today}
build "$previous"
build "$current"
exec "$work/$current" compare --previous "$work/$previous" --current "$work/$current" \
  --invoked-as "benches/bad_days/run.sh${versions[*]+ ${versions[*]}}" "$@"
