"""The declarations of the statistics, and the interfaces that report them."""

import msgspec

from gossip import services
from gossip.api import statistics
from gossip.api.schema import document
from gossip.api.statistics import ON_PAGE, STATISTICS, Counter, Duration, Gauge, camel_case
from gossip.core.stats import Stats
from gossip.dashboard import facts

COUNTERS = [field.name for field in msgspec.structs.fields(Stats) if field.type is int]


async def page_rows():
    overview = await services.aoverview()
    groups = facts.counters(overview, statistics.read(overview))
    return {row.name: row for rows in groups.values() for row in rows}


async def test_every_counter_of_core_is_in_json_in_metrics_and_on_page(client, fake):
    numbers = {name: number for number, name in enumerate(COUNTERS, 100)}
    assert numbers.keys() <= ON_PAGE.keys(), "declare it in gossip/api/statistics.py, with a group"
    fake.set_overview(stats=Stats(**numbers))
    fields = (await client.get("/gossip/stats")).json()["stats"]
    metrics, rows = (await client.get("/metrics")).text, await page_rows()
    for name, number in numbers.items():
        assert fields[camel_case(name)] == number
        assert f"\ngossip_{name.removeprefix('gossip_')}_total {number}.0\n" in metrics
        assert rows[camel_case(name)].value == str(number)


async def test_every_declared_statistic_has_value(fake):
    values = statistics.read(await services.aoverview(), await services.avitals())
    missing = STATISTICS.keys() - values.keys()
    assert not missing, "add a field of this name to Overview, Stats or Vitals, or set `source`"


async def test_statistics_with_group_are_numbers_that_need_no_vitals(fake):
    values = statistics.read(await services.aoverview())
    for name, statistic in ON_PAGE.items():
        assert name in values, f"{name} has no value without Vitals, so it can't have a group"
        assert isinstance(statistic, Counter | Gauge | Duration), f"{name} can't have a group"
        is_whole = isinstance(values[name], int)
        assert is_whole or isinstance(statistic, Duration), f"{name} must be an integer"


async def test_duration_has_one_description_and_unit_of_each_interface(client, fake):
    fake.set_overview(answer_timeout=1.5)
    text = STATISTICS["answer_timeout"].text
    assert (await client.get("/gossip/stats")).json()["stats"]["answerTimeout"] == 1500
    metrics = (await client.get("/metrics")).text
    assert f"# HELP gossip_answer_timeout_seconds {text}.\n" in metrics
    assert "\ngossip_answer_timeout_seconds 1.5\n" in metrics
    field = document()["components"]["schemas"]["Stats"]["properties"]["answerTimeout"]
    assert field["description"] == f"{text}, in milliseconds"
    row = (await page_rows())["answerTimeout"]
    assert (row.label, row.value, row.rate) == ("Probe timeout, ms", "1,500", "")


async def test_page_lists_gauges_before_counters(fake):
    assert list(await page_rows())[:2] == ["watchers", "entriesApplied"]


async def test_json_includes_zeros_and_empty_refusals(client, fake):
    fields = (await client.get("/gossip/stats")).json()["stats"]
    assert (fields["answerTimeout"], fields["refused"]) == (0, {})
