"""The sections of the users' page, which has the figures that people need to plan a cluster."""

from tests.benchmarks import chart, large, many, three_nodes, throughput
from tests.benchmarks.load import CONNECTIONS
from tests.benchmarks.tables import Cells, table


def sections(cells: Cells) -> list[str]:
    """Return the sections in the order of the page."""
    return ["\n".join(part(cells)) for part in (_site, _servers, _sizes, _serf, _store, _million)]


def _site(cells: Cells) -> list[str]:
    rows = [
        [what, *(cells.text(case, f"{backend}_{call}") for backend in ("gossip", "redis"))]
        for what, case, call in (
            ("Read, with the node in the same ASGI process", "caches", "get"),
            ("Read in a WSGI worker, with the node in another process", "wsgi_reads", "get"),
            ("Write, with the node in the same ASGI process", "caches", "set"),
        )
    ]
    return [
        "## Reads and writes in a Django site\n",
        (
            "A view that reads a small value through [`GossipCache`](reference/cache.md) doesn't"
            " use the network. For comparison, Django's `RedisCache` connects to a server on the"
            " same machine. A write with `GossipCache` waits for the disk, whereas a write with"
            " `RedisCache` doesn't.\n"
        ),
        table(("Measurement", "`GossipCache`", "`RedisCache`"), rows),
        _methods("caches", "wsgi_reads"),
    ]


def _servers(cells: Cells) -> list[str]:
    def cell(name: str) -> str:
        return cells.text("throughput", name)

    rows = [
        [what, *(cell(f"{server}_{name}") for server in throughput.SERVERS)]
        for name, what in (
            ("reads", "Reads"),
            ("writes", "Durable writes"),
            ("replication", "Replicating a write to one peer"),
            ("watchers", f"Notifying {three_nodes.WATCHERS:,} watchers of a write"),
            ("cpu", "CPU time per idle minute"),
            ("memory", "Memory while idle"),
        )
    ]
    return [
        "## Servers\n",
        (
            "This table compares three ways to run a single node. Reads and writes are HTTP"
            f" requests on {CONNECTIONS} connections. CPU time and memory are the totals of all the"
            " node's processes, including Redis, while the node has no peers.\n"
        ),
        table(("Measurement", *throughput.SERVERS.values()), rows),
        (
            "By default, API requests skip Django's middleware. [Some Django"
            " settings](django/extend.md#middleware-and-performance) send them through the"
            f" middleware, which slows reads with `rungossip` to {cell('long_path_reads')}.\n"
        ),
        _methods("throughput"),
    ]


def _sizes(cells: Cells) -> list[str]:
    # Serf has a single event for a write and a message, and a single report of a failure.
    same = {"message": "same as a write", "dead": "same as detecting it"}
    names = "write", "message", "row", "killed", "frozen", "dead", "start", "idle", "memory"
    header = ["Measurement"]
    rows = {name: [many.FIGURES[name].what] for name in names}
    for case in many.CASES:
        header.append(many.CASES[case].title)
        for name, row in rows.items():
            row.append(cells.text(case, name))
        if case in many.COMPARED:
            header.append(f"Serf, {many.CASES[case].title}")
            for name, row in rows.items():
                row.append(same.get(name) or cells.text(case, many.SERF + name))
    return [
        f"## {many.TITLE}\n",
        (
            "All the nodes share the machine's cores, so the times for 20 or more nodes mostly show"
            " how long the nodes wait for a core. In a [large"
            " cluster](operating/large-clusters.md), each node connects to only some of the"
            " others.\n"
        ),
        f"![{chart.ALTERNATIVE_TEXT}]({chart.PATH})\n",
        (
            "A write is timed until it has reached every node, and a failure until every other node"
            " suspects the failed one. These times are medians, and parentheses show the range. A"
            " crashed node's connections close, whereas a frozen node's connections stay open.\n"
        ),
        table(header, rows.values()),
        (
            "The 150-node cluster differs from the others in two ways. Its nodes have a cluster"
            " key, and they are forked from a process that has already imported the code, which"
            " makes them start faster.\n"
        ),
        _methods("many"),
    ]


def _serf(_cells: Cells) -> list[str]:
    return [
        "## Comparison with Serf\n",
        (
            "[Serf](https://github.com/hashicorp/serf) is another program that uses gossip to track"
            " the members of a cluster and to broadcast events. In the table above, both are given"
            " the same work, and use their default settings."
            " Serf stores nothing on disk, whereas gossipnode saves every write."
            " Serf has no key-value store, so it sends a user event wherever gossipnode sends a"
            " [message](clients/messages.md) or a write.\n"
        ),
        (
            "The defaults make different trade-offs. Serf sends events to a few nodes every 200 ms"
            " over UDP, whereas gossipnode sends them immediately over connections that it keeps"
            " open. gossipnode reports a suspicion early, and waits before it declares"
            " the node dead. Serf doesn't report suspicions to clients, so its first report already"
            " declares the node dead.\n"
        ),
        (
            "The crashes in this benchmark favor gossipnode. When a process is killed, the"
            " operating system closes its connections and refuses new ones, which gossipnode"
            " notices immediately. Serf has to wait until a probe times out. A machine that loses"
            " power or its network sends no such signal, so use the results for a frozen node to"
            " compare that case.\n"
        ),
    ]


def _store(cells: Cells) -> list[str]:
    names = "reads", "writes", "single_writes", "batches", "memory", "restart", "join"
    return [
        f"## {three_nodes.CASE.title}\n",
        (
            f"The cluster stores {three_nodes.KEYS:,} keys, each with an object of 100 bytes. All"
            f" clients connect to the same node, and the first two rows use {CONNECTIONS}"
            " connections.\n"
        ),
        _results(cells, "three_nodes", *names),
        _methods("three_nodes"),
    ]


def _million(cells: Cells) -> list[str]:
    return [
        f"## {large.CASE.title}\n",
        f"One node stores {large.KEYS:,} keys, each with an object of 200 bytes.\n",
        _results(cells, "large", "memory", "start", "join", "database"),
        _methods("large"),
    ]


def _methods(*modules: str) -> str:
    """Link to the modules whose `Figure` objects describe the methods of a section."""
    links = (f"[`{name}.py`](../tests/benchmarks/{name}.py)" for name in modules)
    return f"Methods: {' and '.join(links)}.\n"


def _results(cells: Cells, case: str, *names: str) -> str:
    figures = cells.cases[case].figures
    rows = [(figures[name].what, cells.text(case, name)) for name in names]
    return table(("Measurement", "Result"), rows)
