"""Other threads may read from the in-memory node while it restores an earlier state."""

import sys
from concurrent.futures import ThreadPoolExecutor

from gossip.core.replica.entries import Entry
from gossip.testing.engine import MemoryEngine
from gossip.testing.resettable import SavedState


async def test_read_during_reset_never_reports_kept_key_as_missing():
    entry = Entry("kept", 1, b"1")
    state = SavedState({"kept": entry})
    engine = await MemoryEngine.having(state)
    seen, previous = [], sys.getprofile()
    with ThreadPoolExecutor(1) as reader:

        def read_after_each_function(frame, event, argument):
            if event == "return":
                seen.append(reader.submit(engine.interface.peek, "kept").result())

        sys.setprofile(read_after_each_function)
        try:
            await engine.restore(state)
        finally:
            sys.setprofile(previous)
    absent = engine.interface.peek("absent")
    await engine.finish()
    assert {found for is_certain, found in seen if is_certain} == {entry}
    assert absent == (True, None)
