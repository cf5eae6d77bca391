"""The values that the storage benchmarks write."""

import msgspec


def document(size):
    """Return an object of `size` bytes as JSON, with a decimal, an emoji and a long ID.

    Plain strings would hide most of the cost of normalizing and hashing a value.
    """
    value = {"id": "1234567890123456789", "weight": 1 / 3, "ports": [80, 443], "note": "🎉"}
    value["note"] += "x" * (size - len(msgspec.json.encode(value)))
    return value
