# Runs one node as several processes on one machine: two web processes behind nginx, two workers,
# Redis and PostgreSQL. Start it from the root of the checkout:
#
#   docker compose -f docs/deployment/docker-compose.yml up --detach
#
# First, put the TLS certificate (node.example.pem) and its private key (node.example.key) in this
# directory. Also create a .env file here, with these variables. Compose reads it for every command.
#
#   POSTGRES_PASSWORD=…
#   GOSSIP_API_TOKENS=…
#
# Put the cluster key in keys/cluster.keys, and make the file readable only by the image's user (UID
# 10001). To create the key for a new cluster, run these commands from the root of the checkout:
#
#   docker build -f docs/deployment/Dockerfile -t gossipnode .
#   docker run --rm gossipnode gossip key |
#       sudo install -D -m 0400 -o 10001 /dev/stdin docs/deployment/keys/cluster.keys
#
# To upgrade, update the checkout, stop the containers with the command below, and start them again.
# The volumes keep your data.
#
#   docker compose -f docs/deployment/docker-compose.yml down
#
# nginx looks up the IP addresses of the web containers only when it starts. After you replace a web
# container, restart nginx:
#
#   docker compose -f docs/deployment/docker-compose.yml restart nginx
#
# To collect metrics, add a read-only token to .env as GOSSIP_READ_TOKENS. Connect Prometheus to the
# Docker network gossipnode_default, and scrape web-1:3001 and web-2:3001 with that token.

name: gossipnode

x-node: &node
  # The `migrate` service builds this image locally, so there is nothing to pull.
  image: gossipnode
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 10s
  volumes:
    - node:/data
    # Mount the whole directory. If only the file were mounted, the node wouldn't see the new file
    # when an editor replaces it.
    - ./keys:/etc/gossipnode:ro
  environment:
    # The password becomes part of this URL, so use only letters and digits in it.
    DATABASE_URL: postgres://gossip:${POSTGRES_PASSWORD:?set it in .env beside this file}@postgres/gossip
    GOSSIP_REDIS_URL: redis://redis:6379/0
    PUBLIC_URL: https://node.example
    GOSSIP_PUBLIC_URL: wss://node.example/ws
    # Prometheus scrapes the web containers by name, from the same Docker network.
    GOSSIP_ALLOWED_HOSTS: web-1,web-2
    GOSSIP_CLUSTER_KEYS_FILE: /etc/gossipnode/cluster.keys
    # Set this to `accept` while some nodes don't have a cluster key yet. See
    # docs/operating/cluster-keys.md.
    GOSSIP_ADMISSION: ${GOSSIP_ADMISSION:-require}
    GOSSIP_API_TOKENS: ${GOSSIP_API_TOKENS:?set it in .env beside this file}
    GOSSIP_READ_ACCESS: ${GOSSIP_READ_ACCESS:-}
    # Tokens for read-only clients, such as Prometheus.
    GOSSIP_READ_TOKENS: ${GOSSIP_READ_TOKENS:-}
    GOSSIP_BOOTSTRAP_PEERS: ${GOSSIP_BOOTSTRAP_PEERS:-}
  depends_on:
    migrate:
      condition: service_completed_successfully
    redis:
      condition: service_healthy

services:
  postgres:
    # Keep this major version. A later one can't open the data in an existing volume, so to upgrade
    # you have to dump the database and restore it into a new volume.
    image: postgres:16-bookworm
    restart: unless-stopped
    environment:
      POSTGRES_USER: gossip
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?set it in .env beside this file}
      POSTGRES_DB: gossip
    volumes:
      - postgres:/var/lib/postgresql/data
    healthcheck:
      # Check over TCP. During its first start, PostgreSQL runs a temporary server that listens only
      # on a Unix socket, and that server must not count as ready.
      test: ["CMD", "pg_isready", "--host=127.0.0.1", "--username=gossip"]
      interval: 5s
      start_period: 60s

  redis:
    image: redis:7-bookworm
    restart: unless-stopped
    # Redis doesn't need persistence. If it restarts, the worker recreates its lease and the node's
    # status.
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
    # Disable the health check, because a worker doesn't serve HTTP. It does listen on an internal
    # port for the web processes. Don't publish that port, because its traffic isn't encrypted.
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
