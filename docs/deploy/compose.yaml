# A cluster on one host: docker compose -f docs/deploy/compose.yaml up
services:
  jobs:
    image: jobs:1
    build:
      context: ../..
      dockerfile: docs/deploy/Dockerfile
    deploy:
      replicas: 3
    restart: unless-stopped
    # Must exceed leave_timeout (10 s by default) plus the time that the remaining jobs take to stop.
    stop_grace_period: 30s
    environment:
      HAULOUT_BIND: 0.0.0.0:7946
      HAULOUT_SEEDS: jobs:7946
      HAULOUT_SECURITY_FILE: /run/secrets/haulout.keys
    secrets:
      - haulout.keys
secrets:
  haulout.keys:
    file: haulout.keys
