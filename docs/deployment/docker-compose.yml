# A scaled node on one machine: two web processes behind nginx, two workers, Redis, PostgreSQL.
#
#   docker compose -f docs/deployment/docker-compose.yml up --detach
#
# In this directory it needs the certificate and its key, node.example.pem and node.example.key, and
# a file .env, which Compose reads at every command:
#
#   POSTGRES_PASSWORD=…
#   GOSSIP_API_TOKENS=…
#
# It also needs the keys of the cluster in keys/cluster.keys, for the image's user alone. For a new
# cluster, from the top of the checkout:
#
#   docker build -f docs/deployment/Dockerfile -t gossipnode .
#   docker run --rm gossipnode gossip key |
#       sudo install -D -m 0400 -o 10001 /dev/stdin docs/deployment/keys/cluster.keys
#
# To upgrade, run the first command with `down` in place of `up --detach`, and start again.
# The data stays.

name: gossipnode

x-node: &node
  # Built once, by `migrate`, and in no registry.
  image: gossipnode
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 10s
  volumes:
    - node:/data
    # The directory, so that the node sees a file that an editor has replaced.
    - ./keys:/etc/gossipnode:ro
  environment:
    # Letters and digits only, or with % codes.
    DATABASE_URL: postgres://gossip:${POSTGRES_PASSWORD:?set it in .env beside this file}@postgres/gossip
    GOSSIP_REDIS_URL: redis://redis:6379/0
    PUBLIC_URL: https://node.example
    GOSSIP_PUBLIC_URL: wss://node.example/ws
    GOSSIP_CLUSTER_KEYS_FILE: /etc/gossipnode/cluster.keys
    # `accept` while other nodes have no keys: docs/operating/cluster-keys.md
    GOSSIP_ADMISSION: ${GOSSIP_ADMISSION:-require}
    GOSSIP_API_TOKENS: ${GOSSIP_API_TOKENS:?set it in .env beside this file}
    GOSSIP_READ_ACCESS: ${GOSSIP_READ_ACCESS:-open}
    GOSSIP_READ_TOKENS: ${GOSSIP_READ_TOKENS:-}
    GOSSIP_BOOTSTRAP_PEERS: ${GOSSIP_BOOTSTRAP_PEERS:-}
  depends_on:
    migrate:
      condition: service_completed_successfully
    redis:
      condition: service_healthy

services:
  postgres:
    image: postgres:16-bookworm
    restart: unless-stopped
    environment:
      POSTGRES_USER: gossip
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?set it in .env beside this file}
      POSTGRES_DB: gossip
    volumes:
      - postgres:/var/lib/postgresql/data
    healthcheck:
      # While it is set up for the first time it listens on its socket alone, and starts again.
      test: ["CMD", "pg_isready", "--host=127.0.0.1", "--username=gossip"]
      interval: 5s
      start_period: 60s

  redis:
    image: redis:7-bookworm
    restart: unless-stopped
    # It needs no disk: the worker writes its lease and its view again.
    command:
      - redis-server
      - --save
      - ""
      - --appendonly
      - "no"
      - --maxmemory-policy
      - noeviction
    healthcheck:
      test: ["CMD", "redis-cli", "ping"]
      interval: 5s

  migrate:
    <<: *node
    build:
      context: ../..
      dockerfile: docs/deployment/Dockerfile
    pull_policy: build
    restart: "no"
    command: ["migrate", "--no-input"]
    healthcheck:
      disable: true
    depends_on:
      postgres:
        condition: service_healthy

  worker-1: &worker
    <<: *node
    command: ["rungossip", "--no-web"]
    # It has no HTTP port. The one for the web processes is not encrypted: do not publish it.
    healthcheck:
      disable: true

  worker-2: *worker

  web-1: &web
    <<: *node

  web-2: *web

  nginx:
    image: nginx:1.30-trixie
    restart: unless-stopped
    ports:
      - "80:80"
      - "443:443"
    volumes:
      - ./nginx.conf:/gossipnode.conf:ro
      - ./node.example.pem:/etc/ssl/node.example.pem:ro
      - ./node.example.key:/etc/ssl/node.example.key:ro
    command:
      - sh
      - -c
      - >-
        sed -e 's/127.0.0.1:3001/web-1:3001/' -e 's/127.0.0.1:3002/web-2:3001/'
        /gossipnode.conf > /etc/nginx/conf.d/default.conf && exec nginx -g 'daemon off;'
    depends_on:
      web-1:
        condition: service_healthy
      web-2:
        condition: service_healthy

volumes:
  node:
  postgres:
