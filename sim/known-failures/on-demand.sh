#!/usr/bin/env bash
# Repeats the failing seeds of `on-demand`. That generator writes no scenario files, so they run on the revision that they were found on.
#   sim/known-failures/on-demand.sh [OPTION...]    for example --trace
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
source=target/known-failures
mkdir -p "$source"
git archive 5978cb6 | tar -xC "$source"
for seed in 9002897 9102021 9105039; do
  cargo run --quiet --release --manifest-path "$source/Cargo.toml" -p haulout-sim -- on-demand --from "$seed" --seeds 1 "$@" || true
done
