"""Writes the instances of a service to shop.conf, as an nginx `upstream` block.

`consul watch` runs this program, and passes the instances as JSON on standard input. To use the
file, include it in your nginx configuration, and run `nginx -s reload` at the end of this program.
"""

import json
import sys
from pathlib import Path

services = [entry["Service"] for entry in json.load(sys.stdin)]
servers = [f"server {each['Address']}:{each['Port']};" for each in services]
# nginx refuses an upstream without servers.
lines = " ".join(servers) or "server 127.0.0.1:1 down;"
Path("shop.new").write_text(f"upstream shop {{ {lines} }}\n")
Path("shop.new").replace("shop.conf")
