"""A dictionary of limited size."""


class BoundedDict[K, V](dict[K, V]):
    """A dictionary that evicts the least recently set item when it exceeds `max_size`."""

    def __init__(self, max_size: int) -> None:
        super().__init__()
        self._max_size = max_size

    def __setitem__(self, key: K, value: V) -> None:
        self.pop(key, None)
        super().__setitem__(key, value)
        if len(self) > self._max_size:
            del self[next(iter(self))]
