"""The wire format: the messages between nodes, and how they are encoded and decoded.

    messages             the message types
    encoding, decoding   messages to bytes, and back
    json_split           splits JSON that is long or partly malformed
    ciphers              key agreement and encryption of a link
    export_lines         parses the lines of an export file

Start with `messages`. docs/internals/protocol.md has examples of the messages.
"""
