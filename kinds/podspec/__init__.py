"""PodSpec logic shared by pods and workload templates: defaulting, validation, warnings and resource totals."""
