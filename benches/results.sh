#!/usr/bin/env bash
# Measures everything in docs/performance.md, and prints its tables under the names of their sections. Progress goes to standard error.
#   benches/results.sh             all sections, about 90 minutes on 2 cores
#   benches/results.sh NAME...     these sections
# Run it as root on a machine that does nothing else. `waiting`, `size`, `slow-members` and `networks` count events or use virtual time, so
# other load does not change them.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# As in .ci/run, so that the builds are shared.
export CARGO_TARGET_DIR=$PWD/target

SECTIONS=(children flood calls on-demand balancing store actors idle-actors tasks tables queues waiting singletons size slow-members networks build)
# All benchmarks get the same features, so that the library is built once.
FEATURES=(--features 'postgres,testing')

main() {
  local name
  local -a names=("$@")
  if (($# == 0)); then names=("${SECTIONS[@]}"); fi
  for name in "${names[@]}"; do
    if [[ " ${SECTIONS[*]} " != *" $name "* ]]; then
      echo "there is no section '$name'. There are: ${SECTIONS[*]}" >&2
      exit 2
    fi
  done
  for name in "${names[@]}"; do
    printf '## %s\n\n' "$name"
    "section_${name//-/_}" | readable
    echo
  done
}

section_children() {
  bench cluster
}

section_flood() {
  heading what result
  # grep fails if the benchmark's lines have changed, so that no empty table is printed.
  bench flood | sed -nE 's/^(forged datagrams|arrived|falsely declared down|starts with(out)? +flood) +(.*)/| \1 | \3 |/p' | grep .
}

section_calls() {
  bench calls --only single,many,inside,stream,overload
}

section_on_demand() {
  bench calls --only first,first-cost,handle,churn
  echo
  # Leaves out the processor time, which includes the simulator's own.
  simulate first-calls --in-flight 2048 --calls 40000 | columns 1 2 3 4 5
}

section_balancing() {
  bench balance
}

# The failover of an exclusive child is in the section `singletons`.
section_store() {
  store --only save,saves,start,apply,first-call,counter,move,row-handover
}

section_actors() {
  store --only actor,callers,delivery,transfers,plain-sql,reads,alarm,backlog
}

section_idle_actors() {
  store --only idle-actors --idle-actors 1000000
}

section_tasks() {
  store --only task,tasks,beside,recovery,start-time,task-backlog,backlog-start
}

section_tables() {
  store --only rows,keys,send,arrival,open-sender
}

section_queues() {
  benches/queues/run.sh
}

# Each part that measures memory gets a new process, in which no freed memory can hide the growth.
section_waiting() {
  store --only idle
  store --only pending | tail -n +3
  store --only sleeping | tail -n +3
  store --only scheduled | tail -n +3
}

section_singletons() {
  .ci/postgres cargo test --quiet --manifest-path examples/feeds/Cargo.toml --bench gaps
}

section_size() {
  simulate bench --table 300 | columns 1 2 3 4 5 6 7 8 | sed -E 's/, [0-9.]+ .?s\/s \|$/ |/; s/, CPU \|$/ |/'
  echo
  simulate scale
}

section_slow_members() {
  heading "\`skip_slow_members\`" 'first calls over 100 ms'
  RUSTC_WRAPPER=$PWD/.ci/plain-tests cargo test --quiet --release "${FEATURES[@]}" --test kit -- --ignored --nocapture \
    pauses_of_a_hundred_nodes | sed -nE 's/.*skip_slow_members: (.*), first calls over 100 ms: (.*)/| \1 | \2 |/p'
}

section_networks() {
  simulate detection --nodes 10 --loss 0,0.1,0.4 --node-hours 20 | grep '^|' | columns 2 3 5 6 7
}

section_build() {
  heading what 'CPU time and size'
  # It cleans the library out of its target directory, so the benchmarks would be built again in a shared one.
  CARGO_TARGET_DIR=$PWD/target/footprint-build benches/footprint.sh | sed -E 's/^([a-z]+) +(.*)/| \1 | \2 |/'
}

bench() {
  cargo bench --quiet "${FEATURES[@]}" --bench "$1" -- "${@:2}"
}

store() {
  .ci/postgres cargo bench --quiet "${FEATURES[@]}" --bench store -- "$@"
}

# Shares the build of `.ci/run simulator`. `cargo run` would choose other features of the dependencies, and build the library again.
simulate() {
  RUSTC_WRAPPER=$PWD/.ci/plain-tests cargo test --quiet --profile simulation -p haulout -p haulout-sim --features haulout/testing \
    --test rules --no-run
  "$CARGO_TARGET_DIR/simulation/haulout-sim" "$@"
}

heading() {
  printf '| %s | %s |\n|---|---|\n' "$1" "$2"
}

# columns NUMBER...: keeps these columns of a Markdown table.
columns() {
  awk -F '|' -v kept="$*" '
    BEGIN { count = split(kept, column, " ") }
    { for (n = 1; n <= count; n++) printf "|%s", $(column[n] + 1); print "|" }'
}

# Writes numbers as the manual does: with a space before the unit, commas between thousands, and the decimals after three digits cut off.
readable() {
  sed -E -e 's/ +/ /g; s/([0-9])(ns|µs|ms|s)\b/\1 \2/g; s/\b([0-9]{3,})\.[0-9]+/\1/g' \
    -e ':group' -e 's/(^|[^.0-9])([0-9]+)([0-9]{3})\b/\1\2,\3/; t group'
}

main "$@"
