# promtool test rules alerts.test.yml. Each test has a cluster with the fault, and one with a harmless event that looks like it.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: a node is down, but a restart is no alert
    interval: 1m
    input_series:
      - { series: 'up{job="casty-a", instance="1"}', values: "0x10" }
      - { series: 'up{job="casty-a", instance="2"}', values: "1x10" }
      - { series: 'up{job="casty-b", instance="1"}', values: "1x7 0 0 0" }
      - { series: 'up{job="casty-b", instance="2"}', values: "1x10" }
      - { series: 'up{job="other", instance="1"}', values: "0x10" }
      - { series: 'casty_nodes{job="casty-a", instance="2", state="unreachable"}', values: "1x10" }
      - { series: 'casty_nodes{job="casty-b", instance="2", state="unreachable"}', values: "0x7 1 1 1" }
      - { series: 'casty_nodes{job="casty-b", instance="2", state="up"}', values: "2x10" }
    promql_expr_test:
      - expr: &firing count by (alertname, job, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CastyNodeDown", job="casty-a", instance="1"}', value: 1 }
          - { labels: '{alertname="CastyNodeUnreachable", job="casty-a"}', value: 1 }

  - name: damage lasts, but a quick repair is only a warning
    interval: 1m
    input_series:
      - { series: 'up{job="casty-a", instance="1"}', values: "1x10" }
      - { series: 'casty_damaged_nodes{job="casty-a", instance="1"}', values: "1x10" }
      - { series: 'casty_damaged_nodes{job="casty-b", instance="1"}', values: "0x4 1 0x4" }
      - { series: 'casty_self_repair_timestamp_seconds{job="casty-a", instance="1"}', values: "-100000x10" }
      - { series: 'casty_self_repair_timestamp_seconds{job="casty-b", instance="1"}', values: "-100000x5 300x4" }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CastyDataDamaged", job="casty-a"}', value: 1 }
          - { labels: '{alertname="CastyNodeRepairedItself", job="casty-b", instance="1"}', value: 1 }

  - name: all nodes are down, and then their targets disappear
    interval: 1m
    input_series:
      - { series: 'up{job="casty-a", instance="1"}', values: "0 0 0 stale" }
    promql_expr_test:
      - expr: *firing
        eval_time: 2m
        exp_samples: [{ labels: '{alertname="CastyClusterDown", job="casty-a"}', value: 1 }]
      - expr: *firing
        eval_time: 5m
        exp_samples: [{ labels: '{alertname="CastyClusterDown"}', value: 1 }]

  - name: one node knows that no loss is tolerated, and a group has no leader for longer than an election
    interval: 1m
    input_series:
      - &up { series: 'up{job="casty-a", instance="1"}', values: "1x1700" }
      - { series: 'casty_losses_tolerated{job="casty-a", instance="1"}', values: "0x10" }
      - { series: 'casty_losses_tolerated{job="casty-a", instance="2"}', values: "1x10" }
      - { series: 'casty_losses_tolerated{job="casty-b", instance="1"}', values: "1x7 0 0 0" }
      - { series: 'casty_groups_without_leader{job="casty-a", instance="1"}', values: "0x8 2 2" }
      - { series: 'casty_groups_without_leader{job="casty-b", instance="1"}', values: "0x9 2" }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CastyNoLossTolerated", job="casty-a"}', value: 1 }
          - { labels: '{alertname="CastyGroupWithoutLeader", job="casty-a", instance="1"}', value: 1 }

  - name: a disk is slow, but a single slow sync in a thousand is no alert
    interval: 1m
    input_series:
      - *up
      - { series: 'casty_log_sync_seconds_bucket{job="casty-a", instance="1", le="0.1"}', values: "0+900x20" }
      - { series: 'casty_log_sync_seconds_bucket{job="casty-a", instance="1", le="1"}', values: "0+1000x20" }
      - { series: 'casty_log_sync_seconds_bucket{job="casty-a", instance="1", le="+Inf"}', values: "0+1000x20" }
      - { series: 'casty_log_sync_seconds_bucket{job="casty-a", instance="2", le="0.1"}', values: "0+999x20" }
      - { series: 'casty_log_sync_seconds_bucket{job="casty-a", instance="2", le="1"}', values: "0+1000x20" }
      - { series: 'casty_log_sync_seconds_bucket{job="casty-a", instance="2", le="+Inf"}', values: "0+1000x20" }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples: [{ labels: '{alertname="CastySlowSync", job="casty-a", instance="1"}', value: 1 }]

  - name: a disk fills up, and another one is almost full
    interval: 1m
    input_series:
      - *up
      - { series: 'casty_disk_free_bytes{job="casty-a", instance="1"}', values: "9000000000-10000000x90" }
      - { series: 'casty_disk_free_bytes{job="casty-a", instance="2"}', values: "9000000000-1000000x90" }
      - { series: 'casty_disk_free_bytes{job="casty-a", instance="3"}', values: "900000000x90" }
    promql_expr_test:
      - expr: *firing
        eval_time: 90m
        exp_samples:
          - { labels: '{alertname="CastyDiskFillsUp", job="casty-a", instance="1"}', value: 1 }
          - { labels: '{alertname="CastyDiskAlmostFull", job="casty-a", instance="3"}', value: 1 }

  - name: calls and posts keep failing, but the failures of one crash are no alert
    interval: 1m
    input_series:
      - *up
      - { series: 'casty_requests_unknown_total{job="casty-a", type="order"}', values: "0+1x40" }
      - { series: 'casty_requests_unknown_total{job="casty-b", type="order"}', values: "0x36 500x3" }
      - { series: 'casty_stuck_work{job="casty-a", instance="1"}', values: "0x3 1x15 0x20" }
      - { series: 'casty_stuck_work{job="casty-a", instance="2"}', values: "0x20 1x19" }
      - { series: 'casty_stuck_work{job="casty-b", instance="1"}', values: "0x30 500x2 0x6" }
    promql_expr_test:
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="CastyUnknownOutcomes", job="casty-a"}', value: 1 }
          - { labels: '{alertname="CastyStuckMessages", job="casty-a"}', value: 1 }

  - name: a backup is old or impossible, but the loss of the node with a new backup is no alert
    interval: 1m
    input_series:
      - *up
      - { series: 'casty_backup_last_success_timestamp_seconds{job="casty-a", instance="1"}', values: "60x1700" }
      - { series: 'casty_backup_last_success_timestamp_seconds{job="casty-b", instance="1"}', values: "60x1440 86400x60" }
      - { series: 'casty_backup_last_success_timestamp_seconds{job="casty-b", instance="2"}', values: "0x1700" }
      - { series: 'casty_ready{job="casty-b", instance="2"}', values: "1x1700" }
      - { series: 'casty_ready{job="casty-c", instance="1"}', values: "1x1700" }
    promql_expr_test:
      - expr: *firing
        eval_time: 25h
        exp_samples: [{ labels: '{alertname="CastyBackupNotConfigured", job="casty-c"}', value: 1 }]
      - expr: *firing
        eval_time: 27h
        exp_samples:
          - { labels: '{alertname="CastyBackupTooOld", job="casty-a"}', value: 1 }
          - { labels: '{alertname="CastyBackupNotConfigured", job="casty-c"}', value: 1 }

  - name: in a job that other programs share, the cluster is down only when no node answers
    interval: 1m
    input_series:
      - { series: 'up{job="pods", instance="1"}', values: "1x10 0x10" }
      - { series: 'up{job="pods", instance="2"}', values: "0x20" }
      - { series: 'casty_build_info{job="pods", instance="1"}', values: "1x10 stale" }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 13m
        exp_samples: [{ labels: '{alertname="CastyClusterDown"}', value: 1 }]

  - name: the findings about nodes and settings last, but those of a start or a rollout are no alert
    interval: 1m
    input_series:
      - *up
      - { series: 'casty_nodes{job="casty-a", system="shop", instance="1", state="up"}', values: "2x20" }
      - { series: 'casty_nodes_expected{job="casty-a", system="shop", instance="1"}', values: "3x20" }
      - { series: 'casty_nodes{job="casty-b", system="shop", instance="1", state="up"}', values: "2x20" }
      - { series: 'casty_nodes{job="casty-b", system="shop", instance="1", state="leaving"}', values: "1x20" }
      - { series: 'casty_nodes_expected{job="casty-b", system="shop", instance="1"}', values: "3x20" }
      - { series: 'casty_other_cluster_met{job="casty-a", system="shop", instance="1"}', values: "1x20" }
      - { series: 'casty_certificate_needs_renewal{job="casty-a", instance="1"}', values: "1x20" }
      - { series: 'casty_certificate_needs_renewal{job="casty-b", instance="1"}', values: "0x19 1" }
      - { series: 'casty_reminders_held{job="casty-a", instance="1"}', values: "1x20" }
      - { series: 'casty_machines_not_started{job="casty-a", system="shop", instance="1"}', values: "1x20" }
      - { series: 'casty_machines_not_started{job="casty-b", system="shop", instance="1"}', values: "1x20" }
      - { series: 'casty_machines_not_started{job="casty-b", system="shop", instance="2"}', values: "0x20" }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="CastyTooFewNodes", job="casty-a"}', value: 1 }
          - { labels: '{alertname="CastyOtherCluster", job="casty-a"}', value: 1 }
          - { labels: '{alertname="CastyCertificateNeedsRenewal", job="casty-a", instance="1"}', value: 1 }
          - { labels: '{alertname="CastyRemindersHeld", job="casty-a", instance="1"}', value: 1 }
          - { labels: '{alertname="CastyMachineNotStarted", job="casty-a"}', value: 1 }

  - name: a lasting share of failed calls is an alert, and a few are none
    interval: 1m
    input_series:
      - *up
      - { series: 'casty_calls_total{job="casty-a", type="page", message="Like", outcome="answered"}', values: "0+90x20" }
      - { series: 'casty_calls_total{job="casty-a", type="page", message="Like", outcome="overloaded"}', values: "0+10x20" }
      - { series: 'casty_calls_total{job="casty-b", type="page", message="Like", outcome="answered"}', values: "0+99x20" }
      - { series: 'casty_calls_total{job="casty-b", type="page", message="Like", outcome="overloaded"}', values: "0+1x20" }
    promql_expr_test:
      - expr: count by (alertname, job, type, message) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{ labels: '{alertname="CastyCallsFail", job="casty-a", type="page", message="Like"}', value: 1 }]

  - name: an archive that has stopped is an alert, also while a node restarts, and a short outage of its store is none
    interval: 1m
    input_series:
      - *up
      - { series: 'casty_archive_degraded{job="casty-a", instance="1"}', values: "0x3 1x6" }
      - { series: 'casty_archive_degraded{job="casty-a", instance="2"}', values: "0x3 1 1 1 stale 0 1 1" }
      - { series: 'casty_archive_degraded{job="casty-b", instance="1"}', values: "0x7 1 1 1" }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: [{ labels: '{alertname="CastyArchiveDegraded", job="casty-a"}', value: 1 }]

  - name: an archive that nobody verifies is an alert, and a cluster without an archive is none
    interval: 1m
    input_series:
      - *up
      - { series: 'casty_archive_verified_timestamp_seconds{job="casty-a", instance="1"}', values: "0x1700" }
      - { series: 'casty_archive_age_seconds{job="casty-a", instance="1"}', values: "5x1698 0 5" }
      - { series: 'casty_archive_verified_timestamp_seconds{job="casty-b", instance="1"}', values: "0x1440 86400x259" }
      - { series: 'casty_archive_age_seconds{job="casty-b", instance="1"}', values: "5x1700" }
      - { series: 'casty_archive_verified_timestamp_seconds{job="casty-c", instance="1"}', values: "0x1700" }
      - { series: 'casty_archive_age_seconds{job="casty-c", instance="1"}', values: "0x1700" }
    promql_expr_test:
      - expr: *firing
        eval_time: 1700m
        exp_samples: [{ labels: '{alertname="CastyArchiveNotVerified", job="casty-a"}', value: 1 }]

  - name: a degraded mirror is an alert, also if its leader changes, and a short outage of a sink is none
    interval: 1m
    input_series:
      - *up
      - { series: 'casty_mirror_degraded{job="casty-a", instance="1", mirror="reports"}', values: "0x3 1 1 1 0x3" }
      - { series: 'casty_mirror_degraded{job="casty-a", instance="2", mirror="reports"}', values: "0x7 1 1 1" }
      - { series: 'casty_mirror_degraded{job="casty-a", instance="1", mirror="search"}', values: "0x10" }
      - { series: 'casty_mirror_degraded{job="casty-b", instance="1", mirror="reports"}', values: "0x5 1 1 1 0 0" }
    promql_expr_test:
      - expr: count by (alertname, job, mirror) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: '{alertname="CastyMirrorDegraded", job="casty-a", mirror="reports"}', value: 1 }]

  - name: a singleton that starts on no leader is an alert, and a retired type, a short pause and a repeated backup are none
    interval: 1m
    input_series:
      - *up
      - { series: 'casty_singletons_not_started{job="casty-a", instance="1"}', values: "1x17 0 0 0" }
      - { series: 'casty_singletons_not_started{job="casty-a", instance="2"}', values: "0x17 1 1 1" }
      - { series: 'casty_entity_types_without_node{job="casty-b", instance="1"}', values: "1x20" }
      - { series: 'casty_entity_types_without_node{job="casty-b", instance="2"}', values: "0x20" }
      - { series: 'casty_pauses{job="casty-b", instance="1"}', values: "1x20" }
      - { series: 'casty_backup_failed{job="casty-b", instance="1"}', values: "0x9 1x10" }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples: [{ labels: '{alertname="CastySingletonNotStarted", job="casty-a"}', value: 1 }]
