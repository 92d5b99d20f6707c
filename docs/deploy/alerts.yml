# Alert rules for the metrics of `Node::prometheus_text`. ../monitoring.md explains the metrics.
# They take the label `job` for one cluster. If you have several under one job, add the label that tells them apart to each `by`.
# `increase` does not see the first sample of a series, as of a new process or of a handler's first call. So rules on counters also look at
# series that had no sample in the hour before their window. With less than an hour, a failed scrape would make a series look new.
groups:
  - name: haulout
    rules:
      # After you have retired a scope, this fires for a day. Silence it by the label `scope`.
      - alert: HauloutAbsent
        expr: >-
          (count by (job, scope) (max_over_time(haulout_scope_members[1d])) unless count by (job, scope) (haulout_scope_members))
          or absent_over_time(haulout_scope_members[1d])
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No node {{ with $labels.scope }}of the scope {{ . }} {{ end }}reports metrics, so children may run nowhere. See `haulout status`."

      - alert: HauloutChildrenUnplaced
        expr: max by (job, scope) (haulout_scope_children_unplaced) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "No node can run {{ $value }} children of {{ $labels.scope }}. See `haulout status`."

      - alert: HauloutChildDown
        expr: max by (job, scope) (haulout_scope_orphan_max_seconds) > 60
        labels: { severity: critical }
        annotations:
          summary: "A child of {{ $labels.scope }} has been down for over a minute. See `haulout status`."

      - alert: HauloutClusterSplit
        expr: min by (job, scope) (haulout_scope_members) < count by (job, scope) (haulout_scope_members)
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The nodes of {{ $labels.scope }} do not all see each other, so children may run twice. See `haulout doctor`."

      - alert: HauloutStoreFailing
        expr: max by (job, scope) (haulout_scope_store_failing) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The store of {{ $labels.scope }} is failing. See `haulout status`."

      - alert: HauloutStoreSplit
        expr: max by (job, scope) (haulout_scope_store_split) > 0
        labels: { severity: critical }
        annotations:
          summary: "The nodes of {{ $labels.scope }} write to different database servers. See `haulout status`."

      - alert: HauloutCommitsLost
        expr: max by (job, scope) (haulout_scope_store_lost_commits) > 0
        labels: { severity: critical }
        annotations:
          summary: "The database of {{ $labels.scope }} has lost commits in a failover or a restore. See `haulout status`."

      - alert: HauloutScopeNearlyFull
        expr: max by (job, scope) (haulout_scope_children_desired / haulout_scope_children_max) >= 0.75
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.scope }} has most of the children that limits.children_max allows. See `haulout status`."

      - alert: HauloutMemberLost
        expr: max by (job, scope) (haulout_scope_members_lost) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} members of {{ $labels.scope }} are gone, and no node has replaced them. See `haulout status`."

      - alert: HauloutNodeRefused
        expr: max by (job) (haulout_hosts_refused) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A node or client keeps being refused for its key, cluster, version or name. See `haulout status`."

      - alert: HauloutNodeRejoining
        expr: increase(haulout_rejoins_total[30m]) > 1.5 or (haulout_rejoins_total unless last_over_time(haulout_rejoins_total[1h] offset 30m)) > 1.5
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} keeps being declared down while it runs. Check it for pauses and packet loss."

      - alert: HauloutMemberFlapping
        expr: max by (job, scope) (haulout_scope_members_flapping) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} members of {{ $labels.scope }} keep going down, and are reserves until they are steady. See `haulout status`."

      - alert: HauloutChildQuarantined
        expr: max by (job, scope, child) (haulout_child_quarantined) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.child }} of {{ $labels.scope }} crashes its processes, and is quarantined. See `haulout explain`."

      - alert: HauloutListFailing
        expr: sum by (job, scope) (haulout_scope_lists_failing) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Children of {{ $labels.scope }} do not follow all of their rows. See `haulout status`."

      - alert: HauloutPeriodicJobFailing
        expr: sum by (job, scope) (haulout_scope_periodic_jobs_failing) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A periodic job in {{ $labels.scope }} is failing, or owes a tick. See `haulout status`."

      - alert: HauloutPeriodicJobOverdue
        expr: sum by (job, scope) (haulout_scope_periodic_jobs_overdue) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A periodic job in {{ $labels.scope }} does not keep to its schedule. See `haulout jobs`."

      # This finds a nightly tick that hangs long before the next one is due. Raise the hour if your ticks take longer. A job that is
      # catching up has had a recent success.
      - alert: HauloutPeriodicJobLate
        expr: >-
          time() - max by (job, scope, child) (haulout_job_next_tick_timestamp_seconds) > 3600
          unless time() - max by (job, scope, child) (haulout_job_last_success_timestamp_seconds) < 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A tick of {{ $labels.child }} has been due for over an hour. See `haulout describe`."

      - alert: HauloutChildrenRestarting
        expr: sum by (job, scope) (haulout_scope_children_crash_looping) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} children of {{ $labels.scope }} keep failing. See `haulout children --condition failing`."

      - alert: HauloutChildOverloaded
        expr: max by (job, scope, child) (haulout_child_overloaded) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.child }} of {{ $labels.scope }} gets more calls than it can answer, and the excess is refused."

      - alert: HauloutNodeOverloaded
        expr: sum by (job, node) (rate(haulout_starts_shed_total[2m])) > 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} gets more first calls than it can start children for. See `haulout status`."

      - alert: HauloutInboxesBehind
        expr: sum by (job, scope) (haulout_scope_inboxes_behind) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Requests pile up for {{ $value }} children of {{ $labels.scope }}. See `haulout top`."

      - alert: HauloutHandlersHung
        expr: sum by (job, scope) (haulout_scope_handlers_hung) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} handlers of {{ $labels.scope }} hang, and their actors take no requests. See `haulout handlers`."

      - alert: HauloutThreadBlocked
        expr: haulout_blocked_max_seconds > 10
        labels: { severity: warning }
        annotations:
          summary: "A thread of the children on {{ $labels.node }} has been blocked for {{ $value }} s. If a child blocks it, the log names the child."

      # This also works if the metrics are served by the blocked runtime, so that they can only be scraped between two blocks.
      - alert: HauloutChildrenBlocking
        expr: increase(haulout_blocks_noticed_total[10m]) > 2.5 or (haulout_blocks_noticed_total unless last_over_time(haulout_blocks_noticed_total[1h] offset 10m)) > 2.5
        labels: { severity: warning }
        annotations:
          summary: "Children on {{ $labels.node }} block their thread, repeatedly or for several seconds. The log names them."

      - alert: HauloutHandlersPanicking
        expr: >-
          sum by (job, scope, kind, request) (increase(haulout_handler_panics_total[10m])) > 0
          or sum by (job, scope, kind, request) (haulout_handler_panics_total unless last_over_time(haulout_handler_panics_total[1h] offset 10m)) > 0
        labels: { severity: warning }
        annotations:
          summary: "The handler of {{ $labels.request }} in {{ $labels.kind }} panics. See `haulout handlers`."

      - alert: HauloutTasksFailing
        expr: sum by (job, scope) (haulout_scope_tasks_failing) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} tasks of {{ $labels.scope }} have failed and are being retried. See `haulout status`."

      - alert: HauloutMessagesOverdue
        expr: max by (job, scope) (haulout_scope_messages_overdue) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} durable messages of {{ $labels.scope }} are overdue. See `haulout messages list --overdue`."

      - alert: HauloutMessagesUnmoved
        expr: max by (job, scope) (haulout_scope_unmoved_max_seconds) > 30
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Messages from outside to {{ $labels.scope }} have waited {{ $value }} s to be moved. See `haulout status`."

      - alert: HauloutStateLost
        expr: >-
          sum by (job) (increase(haulout_states_lost_total[10m])) > 0
          or sum by (job) (haulout_states_lost_total unless last_over_time(haulout_states_lost_total[1h] offset 10m)) > 0
        labels: { severity: warning }
        annotations:
          summary: "Handed-over state was lost. The log names the children."

      - alert: HauloutChildrenRanTwice
        expr: >-
          sum by (job) (increase(haulout_duplicate_seconds_total[10m])) > 0
          or sum by (job) (haulout_duplicate_seconds_total unless last_over_time(haulout_duplicate_seconds_total[1h] offset 10m)) > 0
        labels: { severity: warning }
        annotations:
          summary: "Children have run twice, after a pause or a partition. See `haulout events`."

      # Errors that handlers return, such as "not enough money", are left out.
      - alert: HauloutCallsFailing
        expr: >-
          sum by (job) (
            rate(haulout_calls_in_doubt_total[5m])
            + rate(haulout_calls_undelivered_total[5m]) - rate(haulout_calls_refused_total[5m])
          )
          > 0.01 * sum by (job) (rate(haulout_call_duration_seconds_count[5m]))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "More than 1 % of the calls to children fail."

      - alert: HauloutRateHeld
        expr: max by (job, rate) (haulout_rate_blocked_seconds) >= 600
        labels: { severity: warning }
        annotations:
          summary: "A hold of the rate {{ $labels.rate }} has blocked waiters for 10 minutes. See `haulout end-hold`."

      - alert: HauloutNodeLeftDrained
        expr: haulout_drained > 0
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.node }} has been drained for six hours. See `haulout undrain`."
