#!/usr/bin/env bash
# Prints the digests of about 1,000 simulated runs: the regression seeds, all scenario files and 620 generated scenarios.
# A change that keeps the behaviour of the protocol prints the same lines. Takes about three minutes.
#   sim/digests.sh [SIMULATOR] > digests.txt
set -euo pipefail
simulator=$(realpath "${1-target/simulation/haulout-sim}")
cd "$(dirname "${BASH_SOURCE[0]}")"

runs() {
  sed -n 's/^[0-9]/--seed &/p' regression-seeds.txt | sed 's/ *#.*//'
  printf -- '--scenario %s\n' scenarios/*.toml regressions/*.toml
  printf -- '--seed %s\n' {1001..1300}
  printf -- '--seed %s --profile gentle\n' {2001..2100}
  printf -- '--seed %s --profile store\n' {3001..3100}
  printf -- '--seed %s --profile on-demand\n' {4001..4060}
  printf -- '--seed %s --profile plans\n' {5001..5020}
  printf -- '--seed %s --profile messages\n' {6001..6040}
}

runs | while read -ra options; do
  echo "${options[*]} $("$simulator" run "${options[@]}" | grep -o 'digest=[0-9a-f]*' || true)"
done
