# The image for a standalone node, its workers and its management commands. Build it from the root
# of the checkout:
#   docker build -f docs/deployment/Dockerfile -t gossipnode .
FROM python:3.15-slim-bookworm

WORKDIR /app
COPY constraints.txt requirements.txt requirements-postgres.txt ./
RUN pip install --no-cache-dir -c constraints.txt -r requirements.txt -r requirements-postgres.txt
COPY manage.py ./
COPY gossipnode gossipnode
COPY gossip gossip
RUN python -m compileall -q gossip gossipnode \
    && groupadd --gid 10001 gossipnode \
    && useradd --uid 10001 --gid 10001 --no-create-home gossipnode \
    && install --directory --owner=gossipnode --group=gossipnode --mode=0700 /data

# Use numeric IDs, because Kubernetes can't verify `runAsNonRoot` for a user name.
USER 10001:10001
# With this HOST, the node doesn't start without a cluster key, and HTTP clients need a token. See
# docs/operating/containers.md.
ENV PYTHONDONTWRITEBYTECODE=1 HOST=0.0.0.0 PORT=3001 GOSSIP_DATA_DIR=/data
# The data directory. It contains the node's private key and, unless DATABASE_URL is set, its
# database.
VOLUME /data
EXPOSE 3001
STOPSIGNAL SIGTERM
# The check uses `http.client`, because `urlopen` would send the request through any HTTP proxy that
# Docker sets in the environment. It doesn't verify the node's TLS certificate, which isn't issued
# for 127.0.0.1.
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s \
    CMD ["python", "-c", "import http.client as http, os, ssl; tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT); tls.check_hostname = False; tls.verify_mode = ssl.CERT_NONE; at = '127.0.0.1', int(os.environ['PORT']); node = http.HTTPSConnection(*at, timeout=4, context=tls) if os.getenv('GOSSIP_TLS_CERT_FILE', '').strip() else http.HTTPConnection(*at, timeout=4); node.request('GET', '/healthz'); raise SystemExit(node.getresponse().status != 200)"]
ENTRYPOINT ["python", "manage.py"]
CMD ["rungossip"]
