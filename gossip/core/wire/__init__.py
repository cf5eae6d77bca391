"""The wire format: the messages between nodes, and how they are encoded and decoded.

    messages             the message types
    encoding, decoding   messages to bytes, and back
    fields               the JSON shapes, and checks of single fields
    json_split           splits JSON that is long or partly malformed
    ciphers              key agreement and encryption of a link
    addresses            validates URLs and IP addresses
    export_lines         reads the lines of an export

Begin with `messages`. docs/internals/protocol.md has an example of each message.
"""
