# For `promtool test rules`: a healthy cluster raises no alert, and a split one with failing calls raises two.
# Most cases lack the series of the members, so they leave `HauloutAbsent` out. `operator/monitoring.rs` tests it.
rule_files: [../../docs/deploy/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'haulout_scope_members{job="j",scope="s",node="a"}', values: 2x10 1x20 }
      - { series: 'haulout_scope_members{job="j",scope="s",node="b"}', values: 2x10 1x20 }
      - { series: 'haulout_calls_in_doubt_total{job="j",node="a"}', values: 0x10 0+50x20 }
      - { series: 'haulout_calls_undelivered_total{job="j",node="a"}', values: 0+1x31 }
      - { series: 'haulout_calls_refused_total{job="j",node="a"}', values: 0x31 }
      - { series: 'haulout_call_duration_seconds_count{job="j",node="a"}', values: 0+1000x31 }
    promql_expr_test:
      - { expr: count(ALERTS), eval_time: 10m, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="HauloutAbsent"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="HauloutClusterSplit"}', value: 1 }
          - { labels: '{alertname="HauloutCallsFailing"}', value: 1 }
  # The last worker dies, and a web replica of the same job stays.
  - interval: 1m
    input_series:
      - { series: 'haulout_scope_members{job="j",scope="web",node="a"}', values: 1x20 }
      - { series: 'haulout_scope_members{job="j",scope="workers",node="b"}', values: 1x5 stale }
    promql_expr_test:
      - { expr: count(ALERTS), eval_time: 5m, exp_samples: [] }
      - expr: count by (alertname, scope) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="HauloutAbsent", scope="workers"}', value: 1 }
  # Two healthy clusters with the same scope look like a split one if they share a job, and not if each has its own.
  - interval: 1m
    input_series:
      - { series: 'haulout_scope_members{job="shared",scope="s",node="a"}', values: 1x10 }
      - { series: 'haulout_scope_members{job="shared",scope="s",node="b"}', values: 1x10 }
      - { series: 'haulout_scope_members{job="first",scope="s",node="c"}', values: 1x10 }
      - { series: 'haulout_scope_members{job="second",scope="s",node="d"}', values: 1x10 }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="HauloutClusterSplit", job="shared"}', value: 1 }
  # A short backlog raises no alert. A lasting one raises one for the scope, although both nodes count it.
  - interval: 1m
    input_series:
      - { series: 'haulout_scope_messages_overdue{job="j",scope="s",node="a"}', values: 900x2 0x6 3x9 0x5 }
      - { series: 'haulout_scope_messages_overdue{job="j",scope="s",node="b"}', values: 900x2 0x6 3x9 0x5 }
    alert_rule_test:
      - { alertname: HauloutMessagesOverdue, eval_time: 2m, exp_alerts: [] }
      - alertname: HauloutMessagesOverdue
        eval_time: 16m
        exp_alerts:
          - exp_labels: { job: j, scope: s, severity: warning }
            exp_annotations: { summary: "3 durable messages of s are overdue. See `haulout messages list --overdue`." }
      - { alertname: HauloutMessagesOverdue, eval_time: 21m, exp_alerts: [] }
  # Lost commits raise an alert at once, also if only one node has noticed them.
  - interval: 1m
    input_series:
      - { series: 'haulout_scope_store_lost_commits{job="j",scope="s",node="a"}', values: 0x9 }
      - { series: 'haulout_scope_store_lost_commits{job="j",scope="s",node="b"}', values: 0x4 1x4 }
    alert_rule_test:
      - { alertname: HauloutCommitsLost, eval_time: 4m, exp_alerts: [] }
      - alertname: HauloutCommitsLost
        eval_time: 5m
        exp_alerts:
          - exp_labels: { job: j, scope: s, severity: critical }
            exp_annotations: { summary: "The database of s has lost commits in a failover or a restore. See `haulout status`." }
  # A steady flow always has young messages that wait to be moved.
  - interval: 1m
    input_series:
      - { series: 'haulout_scope_unmoved_max_seconds{job="j",scope="s",node="a"}', values: 1x9 60+60x9 }
    alert_rule_test:
      - { alertname: HauloutMessagesUnmoved, eval_time: 9m, exp_alerts: [] }
      - alertname: HauloutMessagesUnmoved
        eval_time: 16m
        exp_alerts:
          - exp_labels: { job: j, scope: s, severity: warning }
            exp_annotations: { summary: "Messages from outside to s have waited 420 s to be moved. See `haulout status`." }
  # Trouble that passes within two minutes raises no alert, and neither does one rejoin.
  - interval: 1m
    input_series:
      - { series: 'haulout_scope_members_lost{job="j",scope="s",node="a"}', values: 0x4 1x1 0x4 1x20 }
      - { series: 'haulout_scope_children_crash_looping{job="j",scope="s",node="a"}', values: 0x4 1x1 0x4 1x20 }
      - { series: 'haulout_scope_periodic_jobs_failing{job="j",scope="s",node="a"}', values: 0x4 1x1 0x4 1x20 }
      - { series: 'haulout_scope_lists_failing{job="j",scope="s",node="a"}', values: 0x4 1x1 0x4 1x20 }
      - { series: 'haulout_scope_inboxes_behind{job="j",scope="s",node="a"}', values: 0x4 1x1 0x4 1x20 }
      - { series: 'haulout_hosts_refused{job="j",node="a"}', values: 0x4 1x1 0x4 1x20 }
      - { series: 'haulout_rejoins_total{job="j",node="a"}', values: 0x4 1x9 2x20 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="HauloutAbsent"})', eval_time: 6m, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="HauloutAbsent"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="HauloutMemberLost"}', value: 1 }
          - { labels: '{alertname="HauloutNodeRefused"}', value: 1 }
          - { labels: '{alertname="HauloutNodeRejoining"}', value: 1 }
          - { labels: '{alertname="HauloutChildrenRestarting"}', value: 1 }
          - { labels: '{alertname="HauloutListFailing"}', value: 1 }
          - { labels: '{alertname="HauloutPeriodicJobFailing"}', value: 1 }
          - { labels: '{alertname="HauloutInboxesBehind"}', value: 1 }
  # In the job "shop", handlers refuse 30 % of the calls. In "down", as many fail otherwise.
  - interval: 1m
    input_series:
      - { series: 'haulout_calls_in_doubt_total{job="shop",node="a"}', values: 0x20 }
      - { series: 'haulout_calls_undelivered_total{job="shop",node="a"}', values: 0+300x20 }
      - { series: 'haulout_calls_refused_total{job="shop",node="a"}', values: 0+300x20 }
      - { series: 'haulout_call_duration_seconds_count{job="shop",node="a"}', values: 0+1000x20 }
      - { series: 'haulout_calls_in_doubt_total{job="down",node="a"}', values: 0x20 }
      - { series: 'haulout_calls_undelivered_total{job="down",node="a"}', values: 0+600x20 }
      - { series: 'haulout_calls_refused_total{job="down",node="a"}', values: 0+300x20 }
      - { series: 'haulout_call_duration_seconds_count{job="down",node="a"}', values: 0+1000x20 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing", alertname!="HauloutAbsent"})
        eval_time: 15m
        exp_samples:
          - { labels: '{job="down"}', value: 1 }
  # A handler that is slow once raises no alert. One that stays hung does, and so does a panic.
  - interval: 1m
    input_series:
      - { series: 'haulout_scope_handlers_hung{job="j",scope="s",node="a"}', values: 0x2 1 0x4 1x9 }
      - { series: 'haulout_handler_panics_total{job="j",scope="s",kind="k",request="r",node="a"}', values: 0x8 1x9 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="HauloutAbsent"})', eval_time: 3m, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="HauloutAbsent"})
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="HauloutHandlersHung"}', value: 1 }
          - { labels: '{alertname="HauloutHandlersPanicking"}', value: 1 }
  # A task that is retried once raises no alert. Tasks that keep failing do.
  - interval: 1m
    input_series:
      - { series: 'haulout_scope_tasks_failing{job="j",scope="s",node="a"}', values: 0 1 0x3 1x9 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertstate="firing", alertname!="HauloutAbsent"})', eval_time: 4m, exp_samples: [] }
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname!="HauloutAbsent"})
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="HauloutTasksFailing"}', value: 1 }
  # A quarantined child is named once, however many nodes report it.
  - interval: 1m
    input_series:
      - { series: 'haulout_child_quarantined{job="j",scope="s",child="p/7",node="a"}', values: _x2 1x5 }
      - { series: 'haulout_child_quarantined{job="j",scope="s",child="p/7",node="b"}', values: _x2 1x5 }
      - { series: 'haulout_scope_members_flapping{job="j",scope="s",node="a"}', values: 0x4 1x3 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="HauloutMemberFlapping"})', eval_time: 4m, exp_samples: [] }
      - expr: count(ALERTS{alertname="HauloutMemberFlapping",alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{}', value: 1 }
    alert_rule_test:
      - { alertname: HauloutChildQuarantined, eval_time: 1m, exp_alerts: [] }
      - alertname: HauloutChildQuarantined
        eval_time: 3m
        exp_alerts:
          - exp_labels: { job: j, scope: s, child: p/7, severity: critical }
            exp_annotations:
              summary: "p/7 of s crashes its processes, and is quarantined. See `haulout explain`."
  # An overload is named if it lasts.
  - interval: 1m
    input_series:
      - { series: 'haulout_child_overloaded{job="j",scope="s",child="hot",node="a"}', values: _x2 1x8 }
      - { series: 'haulout_starts_shed_total{job="j",node="a"}', values: 0x2 0+50x8 }
    alert_rule_test:
      - { alertname: HauloutChildOverloaded, eval_time: 3m, exp_alerts: [] }
      - { alertname: HauloutNodeOverloaded, eval_time: 5m, exp_alerts: [] }
      - alertname: HauloutChildOverloaded
        eval_time: 6m
        exp_alerts:
          - exp_labels: { job: j, scope: s, child: hot, severity: warning }
            exp_annotations:
              summary: "hot of s gets more calls than it can answer, and the excess is refused."
      - alertname: HauloutNodeOverloaded
        eval_time: 9m
        exp_alerts:
          - exp_labels: { job: j, node: a, severity: warning }
            exp_annotations:
              summary: "a gets more first calls than it can start children for. See `haulout status`."
  # One short block raises no alert. A lasting one does for as long as it lasts, and so do repeated ones.
  - interval: 1m
    input_series:
      - { series: 'haulout_blocked_max_seconds{job="j",node="short"}', values: 0x4 1 0x60 }
      - { series: 'haulout_blocks_noticed_total{job="j",node="short"}', values: 0x4 1x60 }
      - { series: 'haulout_blocked_max_seconds{job="j",node="stuck"}', values: 0+60x50 0x15 }
      - { series: 'haulout_blocks_noticed_total{job="j",node="often"}', values: 0+1x65 }
    promql_expr_test:
      - expr: count by (alertname, node) (ALERTS{alertstate="firing", alertname!="HauloutAbsent"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="HauloutThreadBlocked",node="stuck"}', value: 1 }
          - { labels: '{alertname="HauloutChildrenBlocking",node="often"}', value: 1 }
    alert_rule_test:
      - alertname: HauloutThreadBlocked
        eval_time: 50m
        exp_alerts:
          - exp_labels: { job: j, node: stuck, severity: warning }
            exp_annotations:
              summary: "A thread of the children on stuck has been blocked for 3000 s. If a child blocks it, the log names the child."
      - { alertname: HauloutThreadBlocked, eval_time: 52m, exp_alerts: [] }
  # A failed scrape does not make an old count look new.
  - interval: 1m
    input_series:
      - { series: 'haulout_states_lost_total{job="j",node="a"}', values: 4x20 stale 4x20 }
    alert_rule_test:
      - { alertname: HauloutStateLost, eval_time: 31m, exp_alerts: [] }
  # A hold raises one alert for all nodes, until it ends.
  - interval: 1m
    input_series:
      - { series: 'haulout_rate_blocked_seconds{job="j",node="a",rate="p"}', values: 0+60x12 0x5 }
      - { series: 'haulout_rate_blocked_seconds{job="j",node="b",rate="p"}', values: 0+60x12 0x5 }
    alert_rule_test:
      - { alertname: HauloutRateHeld, eval_time: 9m, exp_alerts: [] }
      - alertname: HauloutRateHeld
        eval_time: 10m
        exp_alerts:
          - exp_labels: { job: j, rate: p, severity: warning }
            exp_annotations:
              summary: "A hold of the rate p has blocked waiters for 10 minutes. See `haulout end-hold`."
      - { alertname: HauloutRateHeld, eval_time: 14m, exp_alerts: [] }
  # The job "hung" has a tick due at 600 s, and "behind" keeps finishing old ticks.
  - interval: 1m
    input_series:
      - { series: 'haulout_job_next_tick_timestamp_seconds{job="j",scope="s",node="a",child="hung"}', values: 600x80 }
      - { series: 'haulout_job_next_tick_timestamp_seconds{job="j",scope="s",node="a",child="behind"}', values: 0+1x80 }
      - { series: 'haulout_job_last_success_timestamp_seconds{job="j",scope="s",node="a",child="behind"}', values: 0+60x80 }
      - { series: 'haulout_scope_periodic_jobs_overdue{job="j",scope="s",node="a"}', values: 0x4 1x1 0x4 1x20 }
    alert_rule_test:
      - { alertname: HauloutPeriodicJobOverdue, eval_time: 6m, exp_alerts: [] }
      - alertname: HauloutPeriodicJobOverdue
        eval_time: 20m
        exp_alerts:
          - exp_labels: { job: j, scope: s, severity: warning }
            exp_annotations: { summary: "A periodic job in s does not keep to its schedule. See `haulout jobs`." }
      - { alertname: HauloutPeriodicJobLate, eval_time: 69m, exp_alerts: [] }
      - alertname: HauloutPeriodicJobLate
        eval_time: 78m
        exp_alerts:
          - exp_labels: { job: j, scope: s, child: hung, severity: warning }
            exp_annotations: { summary: "A tick of hung has been due for over an hour. See `haulout describe`." }
