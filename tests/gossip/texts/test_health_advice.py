"""The dashboard and the admin can explain every problem that the health check reports."""

from gossip.core.health import Problem
from gossip.texts.health_advice import OTHER, REASONS


def test_every_problem_has_exactly_one_explanation():
    assert sorted(each.name for each in REASONS if each is not OTHER) == sorted(Problem)


def test_unreachable_advice_names_host_before_firewall():
    [text] = (str(each) for each in REASONS if each.name == Problem.UNREACHABLE)
    assert text.index("HOST") < text.index("firewall")
