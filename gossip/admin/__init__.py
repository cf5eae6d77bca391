"""The Django admin pages of a node: Node, Members, History and Entries.

A standalone node normally imports the pages when the admin's URLs are first needed, so the admin
costs little on a node where nobody uses it. Changes to entries and members go through
`gossip.services`.

Start reading at `tables`, which registers the four model admins with any admin site.

- `live` has the base class of all four model admins, which adds the health warning.
- `node`, `members` and `history` show what the running node has in memory. They are built on
  `read_only`.
- `entries`, the `entry_*` modules and `changelist` show and edit the table of entries.
- `apps`, `site`, `auth`, `guards`, `login_limit` and `urls` set up a standalone node's admin.
"""
