"""Reads a node's settings from environment variables, and validates them before the node starts.

Start with `settings`, and then `loading`.

| module | content |
|---|---|
| `settings` | `NodeSettings`, which declares each variable once |
| `fields`, `parsers`, `variables` | how a variable is declared, parsed and listed for `--help` |
| `loading` | reads the variables, and rejects contradictions |
| `mistakes`, `dotenv` | warnings about likely mistakes, and about an unloaded `.env` file |
| `data_dir` | chooses the data directory, and keeps development data out of clusters |
| `databases`, `backends`, `secret` | Django's database, caches, channel layer and secret key |
| `followed_files` | files that are reloaded when they change |
| `tokens`, `admission_files` | the reloadable files of API tokens, cluster keys and members |
| `cluster_key`, `redis_url` | the text formats of a cluster key and of a Redis URL |
| `redis_connections` | the channel layer's connections, which detect an unresponsive Redis |
| `memory_limit` | the memory limit of the process, for the default quota |
"""

import gossip.utils.posix  # noqa: F401  (exits with an explanation on Windows)
from gossip.conf.loading import load, load_given
from gossip.conf.settings import ALIAS, NodeSettings, default_quota

__all__ = ["ALIAS", "NodeSettings", "default_quota", "load", "load_given"]
