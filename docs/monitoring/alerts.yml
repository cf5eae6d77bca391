# Alert rules for Prometheus, for nodes that are scraped as `job: gossipnode`.
# What to do about each is in docs/operating/troubleshooting.md.
groups:
  - name: gossipnode
    rules:
      - alert: GossipMemberSilent
        expr: min by (member) (gossip_member_silent_timestamp_seconds)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.member }} has not answered since {{ $value | humanizeTimestamp }}"
          action: Look at its machine, its process and its log, and start it again. If it will not return, forget it in the admin.

      # A member that stops in order is no longer a target, and health does not name it.
      - alert: GossipMemberAbsent
        expr: max by (job) (gossip_members{status="absent"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Members that stopped and have not returned: {{ $value }}"
          action: "`gossipnode members --status absent` names them. Start them again, or forget those that will not return."

      - alert: GossipNodeDown
        expr: up{job="gossipnode"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          action: Look whether the process runs, and whether Prometheus reaches it. If the node is gone for good, forget it, or remove its static target.

      - alert: GossipStoreFailing
        expr: gossip_journal_failing == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot store anything and refuses writes"
          action: Make room on its disk, or look at its database server. The node goes on by itself.

      - alert: GossipStateNearQuota
        expr: gossip_quota_used_ratio >= 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The state of {{ $labels.instance }} takes {{ $value | humanizePercentage }} of its quota"
          action: Stop the writer that fills it and delete keys, or raise GOSSIP_MAX_STATE_BYTES on all nodes.

      # A node refuses the write that would cross the quota, so its state stays a little below.
      - alert: GossipStateFull
        expr: gossip_quota_used_ratio >= 0.97
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes that grow its state, or soon will"
          action: Stop the writer that fills it and delete keys, or raise GOSSIP_MAX_STATE_BYTES on all nodes.

      - alert: GossipKeysDamaged
        expr: gossip_damaged_keys > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Damaged keys on {{ $labels.instance }}: {{ $value }}"
          action: Check its disk. Its health names the keys; write or delete those that no peer supplies.

      - alert: GossipNodeIncomplete
        expr: gossip_complete == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} still lacks data of its cluster"
          action: Its health says whether it is fetching, has lost its source, or lacks room. Keep the other nodes running.

      - alert: GossipClockOff
        expr: gossip_health_reason{kind="clock"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from those of the others"
          action: Synchronise the clocks, with NTP for example.

      - alert: GossipStandbyLost
        expr: gossip_health_reason{kind="standby"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost its standby"
          action: Start another worker. Until then the node stops with the one that runs it.

      - alert: GossipOpenToStrangers
        expr: gossip_admits_strangers == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Whoever reaches {{ $labels.instance }} can take part in the cluster"
          action: Give the nodes keys (docs/operating/cluster-keys.md), or keep the port to a network that you trust.

      - alert: GossipTrouble
        expr: gossip_health_reason{kind!~"catching-up|clock|damaged|journal|lost|offline|quota|standby|starting|stopping"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports trouble: {{ $labels.kind }}"
          action: The node's status page and /gossip/health say more.
