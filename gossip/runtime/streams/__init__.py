"""Delivers changes to watchers, and messages to listeners.

Start with `watch`, which defines one subscription. `watchers` is the set of all subscriptions in a
process. `feed` fills them with changes, and `listeners` fills them with messages.
"""
