"""Checks who can use a new installation, and how root lets a program in."""

import re
from contextlib import ExitStack

import pytest

from tests.proofs.install.hosts import (
    KEYS,
    LAYOUTS,
    LOCAL,
    READY,
    REFUSED,
    SETTINGS,
    TOKENS,
    assert_closed,
    assert_needs_token,
    in_parallel,
)
from tests.support.waiting import eventually

pytestmark = pytest.mark.full

BARE_NGINX = """
    apt-get install nginx
    echo 'server { listen 8080; location / { proxy_pass http://127.0.0.1:3001; } }' \
        > /etc/nginx/conf.d/bare.conf
    systemctl restart nginx
"""


def read_secret(client, token, url=LOCAL):
    return client.request(f"{url}/gossip/data/secret", token=token, user="nobody")


def assert_nginx_needs_token(host, visitor):
    host.run(BARE_NGINX)
    proxy = f"http://{host.address}:8080"
    assert_needs_token(visitor, proxy, "secret")
    assert "hidden" in read_secret(visitor, host.root_token(), proxy).body


def test_root_needs_no_token(node):
    key = f"root/{node.layout}"
    node.run(f"""
        cd "$(mktemp -d)"
        gossipnode set {key} exported; gossipnode export keys.jsonl
        gossipnode delete {key}; gossipnode import keys.jsonl --restore --prefix {key}
    """)
    assert node.run(f"gossipnode get {key}") == "exported\n"
    assert "node2" in node.run("gossipnode members")


def test_other_users_and_machines_get_no_key(node, stranger):
    assert_closed(node, stranger, "secret")


def test_visitor_of_bare_nginx_gets_no_key(node, stranger):
    assert_nginx_needs_token(node, stranger)


def test_refusal_names_grant_command_that_works(node):
    refusal = node.run("! gossipnode get secret", user="nobody")
    assert "hidden" not in refusal
    [arguments] = re.findall(r"`(?:sudo )?gossipnode grant (.+?)`", refusal)
    token = node.grant(arguments)
    assert node.run(f"GOSSIP_TOKEN={token} gossipnode get secret", user="nobody") == "hidden\n"


def test_service_needs_one_grant_and_loses_access_after_revoke(node):
    token = node.grant("shop --read flags/ --write shop/ --tags shop")
    node.run("useradd --system shop")
    service = f"systemd-run -p Type=oneshot -p User=shop -E GOSSIP_TOKEN={token} gossipnode"
    node.run(f"{service} set shop/{node.layout} open")
    read = f"GOSSIP_TOKEN={token} gossipnode get shop/{node.layout}"
    assert node.run(read, user="shop") == "open\n"
    assert read_secret(node, token).status == 403

    assert "this machine only" in node.run("gossipnode revoke shop")
    assert node.request(f"{LOCAL}/gossip/data/shop/{node.layout}", token=token).status == 401


def test_grant_and_revoke_change_only_file_that_caller_names(node):
    before = node.run(f"cat {TOKENS}")
    node.run("""
        export GOSSIP_TOKENS_FILE=$(mktemp)
        gossipnode grant first --read flags/; gossipnode grant second --read flags/
        gossipnode revoke first
        [ "$(grep -c -e first -e second "$GOSSIP_TOKENS_FILE")" = 1 ]
    """)
    assert node.run(f"cat {TOKENS}") == before


def test_cluster_token_needs_one_grant_and_one_copy_per_machine(cluster, node):
    token = node.grant(f"everywhere-{node.layout} --read secret")
    others = [host for host in cluster if host is not node]
    for host in others:
        assert read_secret(node, token, host.url).status in REFUSED
    node.copy_tokens(others)
    for host in cluster:
        eventually(lambda host=host: "hidden" in read_secret(node, token, host.url).body)


@pytest.fixture(scope="module")
def old_token(cluster):
    """Grant a token, and save the token file and a backup in `/shared`."""
    token = cluster[0].grant("old --read secret")
    output = cluster[0].run("gossipnode backup /var/tmp/backup")
    assert "tokens.toml" in output
    cluster[0].run(f"mv /var/tmp/backup /shared/; cp {TOKENS} /shared/")
    return token


@pytest.fixture(scope="module")
def added(machines, cluster):
    """Add a machine of each layout to the cluster, without `TOKENS`."""

    def add(host):
        host.reuse_packages()
        assert host.install(cluster).endswith(READY)
        return host.layout, host

    return dict(in_parallel(add, machines[len(cluster) :]))


def test_added_machine_is_closed_and_accepts_forgotten_tokens(added, layout, stranger, old_token):
    host = added[layout]
    assert_closed(host, stranger, "secret")
    assert_nginx_needs_token(host, stranger)
    assert read_secret(host, old_token).status in REFUSED

    assert host.run("make install TOKENS=/shared/tokens.toml").endswith(READY)
    assert "hidden" in read_secret(host, old_token).body
    assert_closed(host, stranger, "secret")


@pytest.fixture(scope="module")
def restored(boot, cluster, old_token):
    """Restore the backup in each layout. The copies have one ID, so each gets its own network."""

    def restore(layout):
        host, visitor = stack.enter_context(boot(f"restored-{layout}", [layout, layout]))
        host.reuse_packages()
        host.run("cp -rT /shared/backup /var/lib/gossipnode")
        assert host.install(cluster, f"KEYS={KEYS} TOKENS=/shared/tokens.toml").endswith(READY)
        return layout, (host, visitor)

    with ExitStack() as stack:
        yield dict(in_parallel(restore, LAYOUTS))


def test_restored_node_is_closed_and_accepts_old_tokens(restored, layout, old_token):
    host, visitor = restored[layout]
    assert "hidden" in read_secret(visitor, old_token, host.url).body
    assert_closed(host, visitor, "secret")
    assert host.run("gossipnode get secret") == "hidden\n"


@pytest.fixture(scope="module")
def admins(cluster):
    """Create an admin user in each layout."""
    create = """
        DJANGO_SUPERUSER_PASSWORD=of-the-admin \
            gossipnode-manage createsuperuser --noinput --username admin --email ''
    """
    in_parallel(lambda host: host.run(create), [cluster[0], cluster[2]])


def log_in(client, origin, options):
    """Log in to the admin as a browser would, and return the page that lists the peers."""
    return client.run(f"""
        cookies=$(mktemp); browser="curl -fsSL -b $cookies -c $cookies {options}"
        $browser -o /dev/null {origin}/admin/login/
        token=$(awk '/csrf/ {{ print $7 }}' $cookies)
        $browser -d "csrfmiddlewaretoken=$token&username=admin&password=of-the-admin" \
            -H 'Origin: {origin}' '{origin}/admin/login/?next=/admin/gossip/peerrow/'
    """)


@pytest.mark.usefixtures("admins")
def test_admin_refuses_other_host_and_works_through_tunnel(node, stranger):
    login = f"{node.url}/admin/login/"
    assert stranger.request(login, token=node.root_token()).status == 403
    assert stranger.request(login, "-H 'X-Forwarded-For: 127.0.0.1'").status == 403

    # Like sshd, this forwarder connects to the node from loopback.
    forwarder = "/lib/systemd/systemd-socket-proxyd 127.0.0.1:3001"
    node.run(f"systemd-run --unit tunnel --socket-property ListenStream=4001 {forwarder}")
    try:
        page = log_in(stranger, "http://localhost:3002", f"--connect-to ::{node.address}:4001")
    finally:
        node.run("systemctl stop tunnel.socket tunnel.service")
    assert "node2" in page


@pytest.mark.usefixtures("admins")
def test_nginx_configuration_serves_admin_only_to_allowed_address(cluster, node, stranger):
    node.run(f"""
        apt-get install nginx openssl
        openssl req -x509 -newkey ed25519 -noenc -subj /CN=node.example \
            -out /etc/ssl/node.example.pem -keyout /etc/ssl/node.example.key
        cp /etc/ssl/node.example.pem /shared/
        sed 's/^\\( *allow\\) .*;/\\1 {stranger.address};/' docs/deployment/nginx-admin.conf \
            > /etc/nginx/conf.d/gossipnode.conf
        echo "GOSSIP_ALLOWED_HOSTS='node.example'" >> {SETTINGS}
        make install
        systemctl restart nginx
    """)
    origin = "https://node.example"
    options = f"--cacert /shared/node.example.pem --connect-to ::{node.address}:443"
    assert "node2" in log_in(stranger, origin, options)
    assert stranger.request(f"{origin}/", options).status in REFUSED
    assert stranger.request(f"{origin}/", options, node.grant("page --read ''")).status == 200

    [denied] = set(cluster) - {node, stranger}
    assert denied.request(f"{origin}/admin/login/", options).status == 403
    assert_closed(node, stranger, "secret")
