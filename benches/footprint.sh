#!/usr/bin/env bash
# Prints what users pay in a release build: the stripped size and the CPU time of the README's program, the CPU time of haulout and of
# tokio (all features) for it, and that of the first program with an actor, without and with ten more requests. It also prints the CPU
# time of haulout in a debug build and in `cargo check`.
#
# Without arguments, on x86-64 Linux, it fails if the README's program is more than 3 % larger than PROGRAM_BYTES.
# Arguments go to `cargo build`. The programs are left in $CARGO_TARGET_DIR/release with their symbols, for `nm -S -C --size-sort`.
set -euo pipefail

# Cargo runs this script in place of rustc. CPU time depends less on the number of cores than elapsed time does.
if [[ -n ${FOOTPRINT_TIMES:-} ]]; then
    TIMEFORMAT="${CARGO_CRATE_NAME:-none} %U %S"
    # Low descriptors may belong to Cargo's job server.
    { time "$@" 2>&99; } 99>&2 2>>"$FOOTPRINT_TIMES"
    exit
fi

# The stripped size of the README's program, with Rust 1.100.
PROGRAM_BYTES=9827840

root=$(cd "$(dirname "$0")/.." && pwd)
mkdir -p "${CARGO_TARGET_DIR:=$root/target}/footprint"
CARGO_TARGET_DIR=$(cd "$CARGO_TARGET_DIR" && pwd)
export CARGO_TARGET_DIR
cd "$CARGO_TARGET_DIR/footprint"
options=("$@")

# block LANGUAGE PAGE: prints the first such code block.
block() {
    awk -v fence='```'"$1" 'inside && /^```/ { exit } inside; index($0, fence) == 1 { inside = 1 }' "$root/$2"
}

# package NAME PAGE: creates a package with the dependencies of the page, and the program from standard input.
package() {
    mkdir -p "$1/src"
    cat >"$1/src/main.rs"
    printf '[workspace]\n[package]\nname = "%s"\nedition = "2024"\n' "$1" >"$1/Cargo.toml"
    block toml "$2" | sed "s|\.\./haulout|$root|" >>"$1/Cargo.toml"
    cp "$root/Cargo.lock" "$1"
}

# timed FILE ARGUMENT...: runs cargo, and writes the CPU time of each crate to the file. Users build their dependencies without
# incremental compilation.
timed() {
    FOOTPRINT_TIMES=$PWD/$1 RUSTC_WRAPPER=$root/benches/footprint.sh CARGO_INCREMENTAL=0 LC_ALL=C cargo --quiet "${@:2}"
}

build() {
    timed "$1/times" build --release --manifest-path "$1/Cargo.toml" "${options[@]}"
}

# Prints the program with an actor, which handles and calls ten more requests. Each has a type for its reply too.
with_more_requests() {
    local n listed='' calls=''
    for n in {0..9}; do
        listed+=", More$n"
        calls+="println!(\"{}\", alice.call(More$n { cents: $n }).await?.balance); "
        echo "#[derive(Serialize, Deserialize)] struct More$n { cents: u64 }
            #[derive(Serialize, Deserialize)] struct Reply$n { balance: u64 }
            haulout::impl_request!(More$n as \"more$n\" => Reply$n);
            impl Handle<More$n> for Account {
                async fn handle(&mut self, more: More$n, _: &mut ActorContext<Self>) -> Result<Reply$n, BoxError> {
                    self.cents += more.cents * $n;
                    Ok(Reply$n { balance: self.cents })
                }
            }"
    done
    block rust docs/messages.md | sed "s/= (Credit, Transfer)/= (Credit, Transfer$listed)/; s/Ok(node.leave/$calls&/"
}

block rust README.md | package footprint README.md
block rust docs/messages.md | package actor docs/store.md
with_more_requests | package requests docs/store.md
rm -f {footprint,actor,requests}/times debug-times check-times
cargo clean --quiet --release --manifest-path footprint/Cargo.toml -p haulout -p tokio
for name in footprint actor requests; do build "$name"; done
strip -o stripped ../release/footprint

awk -v bytes="$(wc -c <stripped)" '
    FILENAME ~ /^footprint/ || $1 != "haulout" && $1 != "tokio" { seconds[$1] += $2 + $3 }
    END {
        printf "program  %.2f MB stripped, %.0f CPU seconds\n", bytes / 1e6, seconds["footprint"]
        printf "tokio    %.0f CPU seconds\n", seconds["tokio"]
        printf "haulout  %.0f CPU seconds, %.1f times as many\n", seconds["haulout"], seconds["haulout"] / seconds["tokio"]
        printf "actor    %.0f CPU seconds, and %.2f for each further request\n", seconds["actor"], (seconds["requests"] - seconds["actor"]) / 10
    }' {footprint,actor,requests}/times

cargo clean --quiet --manifest-path footprint/Cargo.toml -p haulout
timed debug-times build --manifest-path footprint/Cargo.toml
timed check-times check --manifest-path footprint/Cargo.toml
for name in debug check; do
    awk -v name="$name" '$1 == "haulout" { printf "%-8s %.0f CPU seconds for haulout\n", name, $2 + $3 }' "$name-times"
done

bytes=$(wc -c <stripped)
if ((${#options[@]} == 0)) && [[ $(uname -sm) == 'Linux x86_64' ]] && ((bytes * 100 > PROGRAM_BYTES * 103)); then
    echo "The README's program has $bytes bytes, which is more than 3 % above $PROGRAM_BYTES. Make it smaller, or raise PROGRAM_BYTES." >&2
    exit 1
fi
