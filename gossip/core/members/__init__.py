"""The members: their rows, which of them are silent, and our links to them.

    record, member, short    how a member describes itself, and its row
    table                    all rows, and what changes them
    member_list, verdicts    parts of the table: who is listed, and how long a verdict lasts
    own                      our own row, and how we refute what others say
    tags                     the tags in our record, and when they end
    probes, turns            asks members with a link to us whether they are alive, and whom when
    slow                     keeps slow and busy lines from looking silent
    contacts                 what failed dials and broken links tell
    dials, degree            whom we dial when, and how many links we keep
    missing                  members of the last run that this one has not met yet
    joining                  how a link begins
    gate, proofs, rules      who may take part
    clocks, lost, graph      for health and the status page

Begin with `table`: it explains the life of a row.
"""
