"""Delivers changes to watchers, and messages to listeners.

Start with `watch`, which defines one subscription. `watchers` is the set of all subscriptions in a
process. `feed` fills them with changes, and `listeners` fills them with messages.

A change reaches a client in these steps:

1. `gossip.runtime.driver` passes the change to `feed`.
2. `watchers` adds it to the queue of each subscription.
3. `gossip.api.events` sends it as a server-sent event.
4. In the Python client, `gossipnode.client.watch` reads the event, and reconnects if the stream
   breaks.
"""
