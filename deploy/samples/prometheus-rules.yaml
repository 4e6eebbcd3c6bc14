# Alerts for the list of `skiff alerts list`; see docs/monitoring.md.
# Without the Prometheus Operator, use the content of `spec` as a rule file.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: skiff
  labels: {prometheus: k8s, role: alert-rules}
spec:
  groups:
  - name: skiff
    rules:
    # skiff has already applied its delays and silences. Each apiserver exports the same list.
    - alert: SkiffProblem
      expr: max by (id, check, problem_node, problem_namespace) (skiff_problem{state="firing", severity="problem"})
      keep_firing_for: 3m
      labels: {severity: critical}
      annotations: {summary: '{{ $labels.id }}: `skiff alerts list` shows the cause and what to do.'}
    - alert: SkiffWarning
      expr: max by (id, check, problem_node, problem_namespace) (skiff_problem{state="firing", severity!="problem"})
      keep_firing_for: 3m
      labels: {severity: warning}
      annotations: {summary: '{{ $labels.id }}: `skiff alerts list` shows the cause and what to do.'}
    - alert: SkiffChecksStopped
      expr: absent(time() - skiff_problems_checked_timestamp_seconds < 420)
      for: 5m
      labels: {severity: critical}
      annotations: {summary: 'The health checks have stopped, or no apiserver responds. Run `skiff status`.'}
