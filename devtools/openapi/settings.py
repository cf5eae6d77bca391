"""Django settings for the command that generates `openapi.json`. Nodes don't use them."""

INSTALLED_APPS = ["drf_spectacular"]
ROOT_URLCONF = "devtools.openapi.annotations"
USE_I18N = False

SPECTACULAR_SETTINGS = {
    "OAS_VERSION": "3.1.0",
    "TITLE": "gossipnode",
    "DESCRIPTION": (
        "gossipnode lets services find each other, monitor each other and share a replicated"
        " key-value store. Any node accepts reads and writes. Every path without a key, name or"
        " ID works with or without a trailing slash, and every `GET` endpoint also accepts"
        " `HEAD`. If an endpoint has two kinds of response, the path with the slash describes"
        " the second, so that generated clients have one type for each.\n\n"
        "A request body must be UTF-8, with or without a byte-order mark. Incomplete bodies"
        " and other encodings are rejected with 400, and so is a write with"
        " `If-Unmodified-Since`. The `Error` schema lists every error `reason`, with its status"
        " and its hint.\n\n"
        "The node rejects unknown body fields with 400. It does the same for options that are"
        " misspelled, that contradict each other, or that are in the wrong place, such as in the"
        " query string instead of the body. Unrelated query parameters, such as cache busters, are"
        " ignored.\n\n"
        "The examples use two nodes, on ports 3001 and 3002. Their responses are indented, and"
        " shortened with `…`.\n\n"
        "The node recognizes a write from another origin by its `Origin` header, and a read by"
        " `Sec-Fetch-Site`, which browsers send only over HTTPS and to loopback addresses."
        " Responses to reads have `Cross-Origin-Resource-Policy: same-origin` and"
        " `X-Frame-Options: DENY`, so that other sites can't embed them. Responses also have"
        " `private` in their `Cache-Control` header, so that a shared cache doesn't serve them"
        " to other clients."
    ),
    "LICENSE": {"name": "MIT", "identifier": "MIT"},
    "TAGS": [
        {"name": "data", "description": "The replicated key-value store"},
        {"name": "messages", "description": "Messages and queries, which are never stored"},
        {"name": "cluster", "description": "Members, their tags, and health"},
        {"name": "operation", "description": "For orchestrators, monitoring and tools"},
        {
            "name": "p2p",
            "description": "For clients of the earlier P2P implementation",
        },
    ],
    "APPEND_COMPONENTS": {
        "securitySchemes": {
            "token": {
                "type": "http",
                "scheme": "bearer",
                "description": (
                    "Requests need a token from GOSSIP_API_TOKENS, or a scoped token from"
                    " GOSSIP_TOKENS_FILE. Tokens from GOSSIP_READ_TOKENS can only read. A node"
                    " that has no tokens serves only its own machine, and only if it isn't behind"
                    " a proxy, and listens on loopback or sets GOSSIP_HTTP_ACCESS to `api` or"
                    " `local`. With GOSSIP_READ_ACCESS=open, anyone can read."
                ),
            }
        }
    },
    "POSTPROCESSING_HOOKS": [
        "drf_spectacular.hooks.postprocess_schema_enums",
        "devtools.openapi.annotations.complete_requests",
        "devtools.openapi.descriptions.describe_fields",
        "devtools.openapi.reasons.describe_reasons",
    ],
    "ENUM_NAME_OVERRIDES": {
        "MemberStatus": "gossip.api.serializers.MEMBER_STATUSES",
        "HealthStatus": "gossip.api.serializers.HEALTH_STATUSES",
        "ErrorEffect": "devtools.openapi.bodies.ERROR_EFFECTS",
        "EndReason": "devtools.openapi.events.END_REASONS",
    },
    "ENUM_GENERATE_CHOICE_DESCRIPTION": False,
    "SORT_OPERATIONS": False,
    "SORT_OPERATION_PARAMETERS": False,
}
