#!/usr/bin/env bash
# Runs the benchmarks, and prints their tables under the names of their sections. Progress goes to standard error.
#   benches/results.sh             the sections of docs/performance.md, about 70 minutes on 2 cores
#   benches/results.sh NAME...     these sections, which may also be those of OTHER_SECTIONS
# Run it as root on a machine that does nothing else. `waiting`, `size`, `slow-members`, `detection` and `networks` count events or use
# virtual time, so other load does not change them.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
# As in .ci/run, so that the builds are shared.
export CARGO_TARGET_DIR=$PWD/target

SECTIONS=(children calls on-demand store actors idle-actors tasks tables queues waiting singletons size slow-members detection networks build)
OTHER_SECTIONS=(flood balancing first-calls store-details queue-loads)
# All benchmarks get the same features, so that the library is built once.
FEATURES=(--features 'postgres,testing')
# The build of `.ci/run simulator` and `.ci/run kit`.
OPTIMISED=(--profile simulation -p haulout -p haulout-sim --features haulout/testing)

main() {
  local name
  local -a names=("$@")
  if (($# == 0)); then names=("${SECTIONS[@]}"); fi
  for name in "${names[@]}"; do
    if [[ " ${SECTIONS[*]} ${OTHER_SECTIONS[*]} " != *" $name "* ]]; then
      echo "there is no section '$name'. There are: ${SECTIONS[*]} ${OTHER_SECTIONS[*]}" >&2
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
  bench calls --only first,first-cost,churn
}

# Leaves out the processor time, which includes the simulator's own.
section_first_calls() {
  simulate first-calls --in-flight 2048 --calls 40000 | columns 1 2 3 4 5
}

section_balancing() {
  bench balance
}

# The failover of an exclusive child is in the section `singletons`.
section_store() {
  store --only save,saves,start,apply,first-call,move,row-handover
}

section_store_details() {
  store --only counter,backlog,beside,start-time,backlog-start,arrival,open-sender,scheduled
}

section_actors() {
  store --only actor,callers,delivery,transfers,plain-sql,reads,alarm
}

section_idle_actors() {
  store --only idle-actors --idle-actors 1000000
}

section_tasks() {
  store --only task,tasks,recovery,task-backlog
}

section_tables() {
  store --only rows,keys,send
}

section_queues() {
  benches/queues/run.sh --only drain,send,idle --rounds 1
}

section_queue_loads() {
  benches/queues/run.sh --only neighbours,steady
}

# Each part that measures memory gets a new process, in which no freed memory can hide the growth.
section_waiting() {
  store --only idle
  store --only pending | tail -n +3
  store --only sleeping | tail -n +3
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
  RUSTC_WRAPPER=$PWD/.ci/plain-tests cargo test --quiet "${OPTIMISED[@]}" --test kit -- --ignored --nocapture \
    pauses_of_a_hundred_nodes | sed -nE 's/.*skip_slow_members: (.*), first calls over 100 ms: (.*)/| \1 | \2 |/p'
}

# For each profile, the failover after a process was killed, and then after a node has gone silent.
section_detection() {
  local profile
  for profile in local lan wan; do
    printf '### %s\n\n' "$profile"
    simulate sweep --sync-interval 5s --nodes 2,3,10 --loss 0 --seeds 9 --timings "$profile" | grep '^|' | columns 1 5
    echo
    simulate detection --nodes 2,3,10 --loss 0 --trouble none --node-hours 1 --timings "$profile" | grep '^|' | columns 1 6 7
    echo
  done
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

# `cargo run` would choose other features of the dependencies, and build the library again.
simulate() {
  RUSTC_WRAPPER=$PWD/.ci/plain-tests cargo test --quiet "${OPTIMISED[@]}" --test rules --no-run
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
