"""Runs the same generated operations against constance's database backend and gossipnode's.

It fails at the first difference that docs/django/constance.md doesn't list.
Run it in a site that
has constance and a node:

    python -m tests.support.sites.constance_comparison SEEDS STEPS
"""

import random
import sys
from copy import deepcopy
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from uuid import UUID

import django
from asgiref.sync import async_to_sync
from django.db.models import IntegerChoices, TextChoices
from django.utils.safestring import mark_safe
from django.utils.translation import gettext_lazy

FRAGMENTS = [
    *'aZ 0"\\/\n\r\t\0\x7f\x85äя中😀\u2028\ufeff\uffff',
    *("\ud83d", "\ude00", "\\u0041", "null", "false", '{"__type__"'),
]
ZONES = [None, UTC, timezone(timedelta(hours=-3, minutes=-30))]


def text(rng):
    return "".join(rng.choices(FRAGMENTS, k=rng.choice([0, 1, 2, 12])))


def moment(rng):
    start = datetime.min.replace(tzinfo=rng.choice(ZONES))
    return start + timedelta(days=rng.randrange(3_652_000), microseconds=rng.randrange(10**11))


def items(rng):
    return [rng.choice([*SCALARS.values(), items, mapping])(rng) for _ in range(rng.randrange(4))]


def mapping(rng):
    return {rng.choice([text(rng), rng.randrange(9)]): item for item in items(rng)}


SCALARS = {
    "NONE": lambda _: None,
    "BOOL": lambda rng: rng.random() < 0.5,
    "INT": lambda rng: rng.choice([0, -1, 2**53 + 1, rng.randrange(-(10**30), 10**30)]),
    "FLOAT": lambda rng: float(rng.choice(["-0.0", 2, "5e-324", 1e22, "nan", "inf", rng.random()])),
    "TEXT": text,
    "DECIMAL": lambda rng: Decimal(rng.choice(["0.00", "1E+30", "NaN", rng.random()])),
    "DATETIME": moment,
    "DATE": lambda rng: rng.choice([date.min, date.max, moment(rng).date()]),
    "TIME": lambda rng: rng.choice([time.min, time.max, moment(rng).timetz()]),
    "DURATION": lambda rng: timedelta(microseconds=rng.randint(-1, 1) * rng.randrange(10**15)),
    "UUID": lambda rng: UUID(int=rng.getrandbits(128)),
}
GENERATORS = SCALARS | {"LIST": items, "DICT": mapping, "TUPLE": lambda rng: tuple(items(rng))}
"""A generator for each type that constance supports. Each has a setting of the same name."""

UNUSUAL = [
    mark_safe("<b>"),
    TextChoices("Size", "SMALL").SMALL,
    IntegerChoices("Rank", "FIRST").FIRST,
    gettext_lazy("Sale"),
    b"bytes",
    {1},
]
"""Subclasses of supported types, and values that both backends must reject."""


def outcome(operation, config):
    """Return the result of an operation, or the type of its `TypeError`."""
    try:
        return operation(config)
    except TypeError as error:
        return type(error)


def compare(seed, steps):
    # Import these here, because they need Django to be set up.
    from constance import codecs, settings, signals
    from constance.base import Config
    from constance.models import Constance
    from django.conf import settings as site

    from gossip import services

    def normalized(value):
        """Convert tuples and dictionary keys as JSON does, because our defaults keep theirs."""
        return codecs.loads(codecs.dumps(value))

    def record(key, old_value, new_value, **_):
        updates.append((key, normalized(old_value), new_value))

    def read_all(config):
        values = async_to_sync(config.amget)(list(defaults))
        # Only the database backend returns None for a setting that was reset to its default.
        return {key: defaults[key] if value is None else value for key, value in values.items()}

    def read_and_modify(config):
        value = getattr(config, key)
        original = deepcopy(value)
        if isinstance(value, list | dict):
            value.clear()
        return original

    async def read_async(config):
        return await getattr(config, key)

    rng = random.Random(seed)
    defaults = {key: generate(rng) for key, generate in GENERATORS.items()}
    defaults["LIST"].append("never empty")
    settings.CONFIG = {key: (deepcopy(default), "") for key, default in defaults.items()}
    site.CONSTANCE_CONFIG = settings.CONFIG
    settings.BACKEND = "constance.backends.database.DatabaseBackend"
    database = Config()
    settings.BACKEND = "gossip.constance.GossipBackend"
    ours = Config()
    Constance.objects.all().delete()
    services.delete_prefix("constance/")
    updates, saved = [], set()
    signals.config_updated.connect(record)

    for step in range(steps):
        key = rng.choice(list(GENERATORS))
        kind = rng.choice([key, key, rng.choice(list(GENERATORS))])
        value = rng.choice(UNUSUAL) if rng.random() < 0.1 else GENERATORS[kind](rng)
        operations = {
            "set": lambda config: setattr(config, key, value),  # noqa: B023
            "aset": lambda config: async_to_sync(config.aset)(key, value),  # noqa: B023
            "get": read_and_modify,
            "aget": async_to_sync(read_async),
            "amget": read_all,
        }
        name = rng.choice(list(operations))
        # Make the database backend store the default. From then on, it returns copies, and its
        # signals report the default as the old value.
        getattr(database, key)
        results = []
        for config in database, ours:
            updates.clear()
            result = outcome(operations[name], config)
            # Only the database backend writes None over None, and sends a signal for that.
            sent = [update for update in updates if update[1:] != (None, None)]
            if name == "amget" or (name.endswith("get") and key not in saved):
                result = normalized(result)
            results.append(ascii((result, sent)))
        assert results[0] == results[1], f"{seed=} {step=} {name} {key}:\n" + "\n".join(results)
        if name.endswith("set") and result is None:
            (saved.discard if value is None else saved.add)(key)


if __name__ == "__main__":
    django.setup()
    seeds, steps = map(int, sys.argv[1:])
    for seed in range(seeds):
        compare(seed, steps)
    print(f"compared {seeds * steps} operations")
