#!/usr/bin/env bash
# Uses valgrind to count the instructions and allocations of single steps of the state machine, and fails if one exceeds its limit.
# Both are counted for N and for 2N steps, so that setup costs cancel out. Instruction limits are 20 % above the values measured on
# x86-64 with Rust 1.95. It also checks one whole start, and the memory of a child and of an idle actor.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# case, steps, maximum instructions per step, maximum allocations per 100 steps
LIMITS='
place              20000   530   0
join               20000    80   0
merge              10000  1390  10
merge-known        10000   320   0
encode             20000  1010   0
decode             20000  2200 300
datagram            2000 12100   0
datagram-keyed      2000 31900   0
seal-100            2000  9900   0
seal-1400           1000 22000   0
open-100            2000  9900   0
open-1400           1000 22000   0
refuse-long         5000   470   0
refuse-noise        5000   350   0
refuse-cluster      5000   370   0
refuse-key          5000   390   0
refuse-repeated     5000   490   0
refuse-rate         5000   620   0
refuse-forged-100   2000  9400   0
refuse-forged-1400  1000 15900   0
'
RUNTIME_LIMITS='
start                500 626000 13500
'
# case, number, maximum bytes of heap for each
SIZES='
child              10000  1100
idle-actor         10000  2500
'

main() {
  command -v valgrind >/dev/null || { echo "valgrind is not installed (apt-get install valgrind)"; exit 2; }
  local protocol runtime worst=0
  protocol=$(build instructions)
  runtime=$(build runtime_costs)
  printf '%-18s %22s %22s\n' step 'instructions (limit)' 'allocations (limit)'
  check_steps "$protocol" "$LIMITS"
  check_steps "$runtime" "$RUNTIME_LIMITS"
  printf '\n%-18s %22s\n' memory 'bytes (limit)'
  check_sizes "$runtime"
  return "$worst"
}

# Prints the path of a benchmark. Both have the same features, so that the library is built once.
build() {
  cargo bench --features sqlite,testing --bench "$1" --no-run 2>&1 | sed -nE 's/.*\((.*)\)$/\1/p' | tail -n 1
}

check_sizes() {
  local binary=$1 case number limit bytes
  while read -r case number limit; do
    bytes=$("$binary" "$case" "$number")
    printf '%-18s %13d %8s\n' "$case" "$bytes" "($limit)"
    if ((bytes > limit)); then echo "  more than $limit bytes"; worst=1; fi
  done <<<"$(grep . <<<"$SIZES")"
}

check_steps() {
  local binary=$1 limits=$2 case steps limit allocations_max
  while read -r case steps limit allocations_max; do
    local i1 i2 a1 a2
    # Run in parallel, which does not affect the counts. A run that fails leaves no line to read.
    exec 3< <(instructions "$case" "$steps") 4< <(instructions "$case" $((2 * steps)))
    exec 5< <(allocations "$case" "$steps") 6< <(allocations "$case" $((2 * steps)))
    read -r i1 <&3
    read -r i2 <&4
    read -r a1 <&5
    read -r a2 <&6
    # Round up, so that even a single allocation counts.
    local each=$(((i2 - i1) / steps)) allocated=$(((100 * (a2 - a1) + steps - 1) / steps))
    printf '%-18s %13d %8s %13s %8s\n' "$case" "$each" "($limit)" \
      "$(hundredths $allocated)" "($(hundredths "$allocations_max"))"
    if ((each > limit)); then echo "  more than $limit instructions"; worst=1; fi
    if ((allocated > allocations_max)); then echo "  more than $allocations_max allocations in 100 steps"; worst=1; fi
  done <<<"$(grep . <<<"$limits")"
}

hundredths() {
  printf '%d.%02d' $(($1 / 100)) $(($1 % 100))
}

instructions() {
  local report
  report=$(valgrind --tool=callgrind --callgrind-out-file=/dev/null "$binary" "$1" "$2" 2>&1) || return
  sed -nE 's/.*Collected : ([0-9]+).*/\1/p' <<<"$report"
}

allocations() {
  local report
  report=$(valgrind --tool=memcheck --leak-check=no --undef-value-errors=no "$binary" "$1" "$2" 2>&1) || return
  sed -nE 's/.*total heap usage: ([0-9,]+) allocs.*/\1/p' <<<"$report" | tr -d ,
}

main
