"""`exact` accepts only the values that are read back as they were sent."""

import json
import math
import random
import struct
from decimal import Decimal

import pytest
import rfc8785

from gossip.core.errors import EntryFault
from gossip.core.limits import Limits
from gossip.core.replica.canonical_json import exact, normalise

# The last of these has a large integer, so that the number takes the slower path.
PLACES = ("%s", "[1,%s]", '{"a": %s}', "[9007199254740992, %s]")


def refusal(text):
    try:
        assert exact(text.encode(), Limits()) == normalise(text.encode(), Limits())
    except EntryFault as fault:
        reason, message = fault.reason, str(fault)
    else:
        return ""
    assert reason == "value-inexact"
    assert len(message) < 200
    return message


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize(
    "text",
    [
        *("9007199254740992", "1000000000000000000", "1152921504606847000", "1e23", "1e+21"),
        *("-0", "-0.0", "1.10", "2.50000000000000000000", "0.1000000000000000055511151231257827"),
        # Java prints these for 5e-324 and 1e23, and `toPrecision(17)` rounds the tie up.
        *("4.9E-324", "9.999999999999999E22", "1125899906842624.3", "1125899906842624.2"),
        '[" 9007199254740993", "\\"a\\":1,\\"a\\":2"]',
        '{"a": {"a": 1}, "b": [{"a": 1}, {"a": 1}]}',
        '{"a": "\\u003a", "b": 1}',
    ],
)
def test_value_that_keeps_its_meaning_is_accepted(text, place):
    assert refusal(place % text) == ""


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize(
    "text",
    [
        *("9007199254740993", "-1234567890123456789", str(2**60), str(10**21), str(10**23)),
        *("1.000000000000000001", "9007199254740993.0", "0.12345678901234567891", "4e-324"),
        *("1e-400", "1e-99999999999999999999", pytest.param("0." + "1" * 10_000, id="long")),
    ],
)
def test_number_that_would_change_is_refused(text, place):
    assert "as a string" in refusal(place % text)


@pytest.mark.parametrize(
    "text",
    [
        '{"a":1,"a":1}',
        '[{"x":{"a":1,"\\u0061":2}}]',
        '{"a":1,"a":"\\u003a"}',
        '{"a":1,"a":"\\u003A"}',
        '{"%s":1,"%s":2}' % ("n" * 1_000, "n" * 1_000),  # noqa: UP031
    ],
    ids=range(5),
)
def test_repeated_name_is_refused(text):
    assert "twice" in refusal(text)


def doubles(rng):
    yield from (2.0**power for power in range(-1074, 1024, 7))
    for _ in range(400):
        yield from filter(math.isfinite, struct.unpack("d", rng.randbytes(8)))
        yield rng.uniform(-1, 1) * 10 ** rng.randint(-6, 22)


def test_printed_double_is_accepted_and_read_back_as_same_double():
    for number in doubles(random.Random(1)):
        javascript = rfc8785.dumps(number).decode()
        for text in repr(number), javascript, f"{number:.16e}", f"{number:.24e}":
            stored = exact(text.encode(), Limits())
            assert float(stored) == number, text
            assert exact(stored, Limits()) == stored


def test_accepted_number_keeps_decimal_value_unless_printed_from_double():
    rng, refused = random.Random(2), 0
    for _ in range(3_000):
        digits = str(rng.randrange(1, 10 ** rng.randint(1, 22)) * 10 ** rng.randrange(4))
        form = rng.choice(("%s", "-%s", "0.%s", "%s.5", f"%se{rng.randint(-345, 280)}"))
        text, is_integer = form % digits, form.endswith("%s") and "." not in form
        read = json.loads(normalise(text.encode(), Limits()), parse_float=Decimal)
        if is_integer:
            is_kept = read == int(text) and isinstance(read, int)
        else:
            last = Decimal(1).scaleb(Decimal(text).as_tuple().exponent)
            is_printed = abs(Decimal(float(text)) - Decimal(text)) * 2 <= last
            is_kept = read == Decimal(text) or is_printed
        assert (refusal(rng.choice(PLACES) % text) == "") is is_kept, text
        refused += not is_kept
    assert 300 < refused < 2_700
