# Any process of a node. From the top of the checkout:
#   docker build -f docs/deployment/Dockerfile -t gossipnode .
FROM python:3.11-slim-bookworm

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

# Kubernetes can tell only of a number that it is not root.
USER 10001:10001
ENV PYTHONDONTWRITEBYTECODE=1 HOST=0.0.0.0 PORT=3001 GOSSIP_DATA_DIR=/data
# Identity and, without DATABASE_URL, the state.
VOLUME /data
EXPOSE 3001
STOPSIGNAL SIGTERM
# Not `urlopen`, which would ask the proxy that Docker may put into the environment. The node's
# certificate does not name 127.0.0.1, so it is not verified.
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s \
    CMD ["python", "-c", "import http.client as http, os, ssl; tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT); tls.check_hostname = False; tls.verify_mode = ssl.CERT_NONE; at = '127.0.0.1', int(os.environ['PORT']); node = http.HTTPSConnection(*at, timeout=4, context=tls) if os.getenv('GOSSIP_TLS_CERT_FILE', '').strip() else http.HTTPConnection(*at, timeout=4); node.request('GET', '/healthz'); raise SystemExit(node.getresponse().status != 200)"]
ENTRYPOINT ["python", "manage.py"]
CMD ["rungossip"]
