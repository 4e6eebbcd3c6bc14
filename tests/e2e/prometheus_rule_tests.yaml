# For `promtool test rules`: two apiservers export the same problems, and the list stops changing at minute 0.
rule_files: [rules.yaml]
tests:
- input_series:
  - {series: 'skiff_problem{instance="a", id="x", severity="problem", state="firing"}', values: 1x20}
  - {series: 'skiff_problem{instance="b", id="x", severity="problem", state="firing"}', values: 1x20}
  - {series: 'skiff_problem{instance="a", id="y", severity="unknown", state="firing"}', values: 1x20}
  - {series: 'skiff_problem{instance="a", id="z", severity="problem", state="silenced"}', values: 1x20}
  - {series: 'skiff_problems_checked_timestamp_seconds{instance="a"}', values: 0x20}
  promql_expr_test:
  - expr: count by (alertname) (ALERTS)
    eval_time: 5m
    exp_samples:
    - {labels: '{alertname="SkiffProblem"}', value: 1}
    - {labels: '{alertname="SkiffWarning"}', value: 1}
  - expr: count(ALERTS{alertname="SkiffChecksStopped", alertstate="firing"})
    eval_time: 15m
    exp_samples: [{labels: '{}', value: 1}]
