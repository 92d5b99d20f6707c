# docker build -f docs/deploy/Dockerfile -t jobs:1 .
FROM rust:1.100-slim-trixie AS build
WORKDIR /haulout
COPY . .
RUN cargo build --release --features postgres --example jobs

FROM debian:trixie-slim
# For sslrootcert=system in the URL of the store.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -r /var/lib/apt/lists
COPY --from=build /haulout/target/release/examples/jobs /usr/local/bin/jobs
# The same user as in the manifests and in compose.yaml. Its group comes from /etc/passwd: with one here, Docker Engine up to 27
# can't copy in a secret that has a uid.
USER 65534
# Exec form, because a shell would not forward SIGTERM.
ENTRYPOINT ["/usr/local/bin/jobs"]
