"""What the installer reads from systemd."""

from gossipnode.installer import systemd

PROBE = '127.0.0.1:33796 - - [10/Jan/2027:11:30:00] "GET /{}" 503 294\n'


def test_end_of_log_leaves_out_readiness_probes(monkeypatch):
    journal = "Starting\nCan't join\n" + PROBE.format("readyz") + PROBE.format("healthz")
    monkeypatch.setattr(systemd, "output", lambda *command: journal)
    assert systemd.log("gossipnode*", "--since=@0", last=1) == "Can't join"
