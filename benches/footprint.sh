#!/usr/bin/env bash
# Prints what every user pays: the stripped size of the README's program, and the CPU time of compiling haulout and
# tokio (all features) for it, in release mode.
#
# The program is left in $CARGO_TARGET_DIR/release/footprint with its symbols, for `nm -S -C --size-sort`.
set -euo pipefail

# Cargo runs this script in place of rustc. CPU time depends less on the number of cores than elapsed time does.
if [[ -n ${FOOTPRINT_TIMES:-} ]]; then
    TIMEFORMAT="${CARGO_CRATE_NAME:-none} %U %S"
    # Low descriptors may belong to Cargo's job server.
    { time "$@" 2>&99; } 99>&2 2>>"$FOOTPRINT_TIMES"
    exit
fi

root=$(cd "$(dirname "$0")/.." && pwd)
mkdir -p "${CARGO_TARGET_DIR:=$root/target}/footprint/src"
CARGO_TARGET_DIR=$(cd "$CARGO_TARGET_DIR" && pwd)
export CARGO_TARGET_DIR
cd "$CARGO_TARGET_DIR/footprint"

# Prints the README's first code block in the language $1.
block() {
    awk -v fence='```'"$1" 'inside && /^```/ { exit } inside; index($0, fence) == 1 { inside = 1 }' "$root/README.md"
}

block rust >src/main.rs
printf '[workspace]\n[package]\nname = "footprint"\nedition = "2024"\n' >Cargo.toml
block toml | sed "s|\.\./haulout|$root|" >>Cargo.toml
cp "$root/Cargo.lock" .

rm -f times
cargo clean --quiet --release -p haulout -p tokio
FOOTPRINT_TIMES=$PWD/times RUSTC_WRAPPER=$root/benches/footprint.sh LC_ALL=C cargo build --quiet --release
strip -o stripped ../release/footprint

awk -v bytes="$(wc -c <stripped)" '
    { seconds[$1] += $2 + $3 }
    END {
        printf "program  %.2f MB stripped, %.0f CPU seconds\n", bytes / 1e6, seconds["footprint"]
        printf "tokio    %.0f CPU seconds\n", seconds["tokio"]
        printf "haulout  %.0f CPU seconds, %.1f times as many\n", seconds["haulout"], seconds["haulout"] / seconds["tokio"]
    }' times
