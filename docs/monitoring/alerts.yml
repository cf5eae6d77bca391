# Prometheus alerting rules for nodes that are scraped with the label `job: gossipnode`.
# Each alert's `action` says how to respond. See also docs/operating/troubleshooting.md.
groups:
  - name: gossipnode
    rules:
      - alert: GossipMemberSilent
        expr: min by (member) (gossip_member_silent_timestamp_seconds)
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.member }} has not responded since {{ $value | humanizeTimestamp }}"
          action: Check the member's machine, process and log, and start the member again. If it is gone for good, remove it with `gossipnode forget` or in the admin.

      # A member that shuts down gracefully isn't a health problem. It triggers GossipNodeDown only
      # if it is a static target or one of the `http_sd_configs` URLs.
      - alert: GossipMemberAbsent
        expr: max by (job) (gossip_members{status="absent"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Members that shut down and have not returned: {{ $value }}"
          action: List them with `gossipnode members --status absent`. Start them again, or remove those that are gone for good with `gossipnode forget`.

      # With Prometheus's default intervals of one minute, this alert can fire after a graceful
      # shutdown, before Prometheus discards the node's last failed scrape. To prevent that, set
      # `scrape_interval` to 10s and `refresh_interval` to 30s.
      - alert: GossipNodeDown
        expr: up{job="gossipnode"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          action: Check that the node is running and that Prometheus can reach it. If the node is gone for good, remove it with `gossipnode forget`, or delete its static target.

      # A supervisor restarts a crashed process too quickly for the alerts above to fire. Ignore
      # start times that go backwards, which happens when identical servers share one address.
      - alert: GossipNodeRestarting
        expr: |
          max without (server) (
            max_over_time(gossip_recent_crashes[5m]) > 3
            or (
              changes(gossip_server_start_timestamp_seconds[30m]) > 3
              unless resets(gossip_server_start_timestamp_seconds[30m]) > 0
            )
          )
        labels: {severity: warning}
        annotations:
          summary: "A process of {{ $labels.instance }} has restarted {{ $value }} times in 30 minutes"
          action: Read the logs of the node's worker and web processes, and check whether they run out of memory.

      - alert: GossipStoreFailing
        expr: gossip_journal_failing == 1
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its database and is rejecting writes"
          action: Free space on the node's disk, or check its database server. Writes then resume automatically.

      - alert: GossipStateNearQuota
        expr: gossip_quota_used_ratio >= 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its storage quota"
          action: Stop the client that is filling the quota and delete keys that you no longer need, or raise GOSSIP_MAX_STATE_BYTES on all nodes.

      # A node rejects any write that would exceed the quota, so usage stays just below 100%.
      - alert: GossipStateFull
        expr: gossip_quota_used_ratio >= 0.97
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has almost no storage quota left, so writes that add data may fail"
          action: Stop the client that is filling the quota and delete keys that you no longer need, or raise GOSSIP_MAX_STATE_BYTES on all nodes.

      - alert: GossipKeysDamaged
        expr: gossip_damaged_keys > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Damaged keys on {{ $labels.instance }}: {{ $value }}"
          action: Check the node's disk. `gossipnode health` lists the damaged keys. If no peer has a key, write it again or delete it.

      - alert: GossipNodeIncomplete
        expr: gossip_complete == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is still missing some of the cluster's data"
          action: Keep the other nodes running. Run `gossipnode health` to see whether the node is still fetching data, has lost the peer that had the data, or has reached its quota.

      - alert: GossipClockOff
        expr: gossip_health_reason{kind="clock"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the other members' clocks"
          action: Synchronize the clocks of all machines, for example with NTP.

      - alert: GossipStandbyLost
        expr: gossip_health_reason{kind="standby"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has lost its standby worker"
          action: Start another worker. Until you do, the node will stop if its active worker stops.

      - alert: GossipOpenToStrangers
        expr: gossip_admits_strangers == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Anyone who can reach {{ $labels.instance }} can join the cluster"
          action: Give all nodes a cluster key, and then remove GOSSIP_ADMISSION (see docs/operating/cluster-keys.md). Until then, allow access to the port only from a trusted network.

      - alert: GossipTrouble
        expr: gossip_health_reason{kind!~"catching-up|clock|damaged|journal|lost|offline|quota|standby|starting|stopping|suspected"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports a health problem: {{ $labels.kind }}"
          action: Open the node's status page, which explains the problem and what to do. The details are also in /gossip/health.
