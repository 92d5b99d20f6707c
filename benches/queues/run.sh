#!/usr/bin/env bash
# Compares haulout with graphile-worker on a PostgreSQL server of its own. It needs Linux and Node.js. See benches/README.md.
#   benches/queues/run.sh [--only PART,...] [--rounds N] [--minutes N]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

if [[ ! ${HAULOUT_TEST_POSTGRES-} ]]; then
  exec .ci/postgres benches/queues/run.sh "$@"
fi

peer=${CARGO_TARGET_DIR:-$PWD/target}/queues-peer
mkdir -p "$peer"
cp benches/queues/{package.json,peer.mjs} "$peer"
(cd "$peer" && npm install --silent --no-audit --no-fund)
# The standby would replay every write on the same cores.
kill -INT "$(head -n 1 "$HAULOUT_TEST_POSTGRES_DIR/standby/postmaster.pid")"
cargo bench --quiet --features postgres,sqlite --bench queues -- --peer "$peer/peer.mjs" "$@"
