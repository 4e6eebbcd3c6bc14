# The latest recorded runs. `make reference` renders them as tables and plots in docs/benchmarks.md.
# `command` follows `make bench NAME=`. `commit` must be on main. Rows are [skiff, upstream].
home-cluster:
  title: Aged home cluster (lower is better)
  command: home-cluster ARGS="--seconds=120 --rounds=3"
  commit: 2b4841859
  peer: Kubernetes 1.34.3 and etcd 3.4.23
  conditions: one sample of two minutes and three runs of Helm 4.2, on an idle host
  rows:
    "Memory, MB": [263, 1380]
    "Controller manager's memory, MB": [45.4, 141]
    "CPU, % of a core": [4.02, 21.2]
    "Disk writes, GB a day": [2.74, 26.3]
    "Disk flushes, thousands a day": [210, 3000]
    "helm list -A: CPU in total, s": [2.02, 3.38]
    "helm list -A: the server's share, s": [0.25, 1.17]
    "Restart after a kill, s": [1.85, 8.66]
    "Restart: CPU, s": [2.18, 12.9]
    "Restart: memory afterwards, MB": [200, 1110]
    "Restarted controller manager, MB": [46.6, 195]
creates:
  title: Creates per second (higher is better)
  command: creates ARGS=--rounds=3
  commit: 2b4841859
  peer: Kubernetes 1.34.3 and etcd 3.4.23
  conditions: medians of three rounds on an idle host
  rows:
    Pods that differ, 16 connections: [542, 313]
    Pods with equal containers, 16: [682, 309]
    Identical pods, 16: [1031, 307]
    Identical pods as protobuf, 16: [1245, 361]
    Secrets of 150 KB, 4: [126, 52]
    ConfigMaps, 32: [3119, 1068]
    ConfigMaps, 1: [874, 242]
operators:
  title: Operator workloads, seconds (lower is better)
  command: operators ARGS=--manifests=DIRECTORY
  commit: edd629c8e
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: medians of three rounds on an idle host
  rows:
    Install 10 CRDs: [0.65, 1.66]
    Apply them unchanged: [0.64, 1.65]
    First OpenAPI v3, 2 documents: [0.142, 0.022]
    First OpenAPI v2 as protobuf: [0.63, 1.12]
    Create 200 PrometheusRules: [0.88, 2.02]
    Dry-run apply of those rules: [0.52, 1.68]
    Create 200 Prometheuses: [0.47, 1.11]
    600 patches of their status: [0.87, 2.86]
    Create 150 Deployments: [0.81, 1.99]
    300 applies of unchanged Deployments: [0.86, 2.49]
    20 lists of the rules: [0.162, 1.19]
    12 lists of the CRDs: [0.072, 0.95]
operator-waits:
  title: Another client's longest wait, ms (lower is better)
  command: operators ARGS=--manifests=DIRECTORY
  commit: edd629c8e
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: medians of three rounds on an idle host
  rows:
    Install 10 CRDs: [67, 150]
    Apply them unchanged: [40, 165]
    First OpenAPI v3, 2 documents: [6, 10]
    First OpenAPI v2 as protobuf: [9, 103]
    Create 200 PrometheusRules: [24, 67]
    Dry-run apply of those rules: [12, 70]
    Create 200 Prometheuses: [12, 31]
    600 patches of their status: [10, 52]
    Create 150 Deployments: [31, 76]
    300 applies of unchanged Deployments: [19, 88]
    20 lists of the rules: [7, 147]
    12 lists of the CRDs: [6, 193]
pods:
  title: 15,000 pods on 500 nodes (lower is better)
  command: pods ARGS=--rounds=1
  commit: edd629c8e
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one round on an idle host
  rows:
    Control-plane memory before, MB: [156, 468]
    Control-plane memory after, MB: [438, 2031]
    List all pods as JSON, s: [0.16, 1.3]
    List one node's pods, ms: [1.5, 5.4]
    Restart until all are listed, s: [1.3, 4.8]
sched:
  title: Pods bound per second (higher is better)
  command: sched ARGS="--rounds=1 --pods=1000 --nodes=500"
  commit: edd629c8e
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one round on an idle host
  rows:
    1000 pods, 500 nodes: [666, 225]
    With zone spread: [610, 201]
    With spread and anti-affinity: [536, 233]
controllers:
  title: Deployment of 500 pods, seconds (lower is better)
  command: controllers ARGS="--rounds=1 --pods=500"
  commit: edd629c8e
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one round on an idle host
  rows:
    Create: [2.3, 4.7]
    Rolling update: [5.0, 9.1]
    Delete: [3.0, 5.0]
store:
  title: Datastore operations per second (higher is better)
  command: store ARGS=--seconds=0.5
  commit: 982a92867
  peer: etcd 3.5.16
  conditions: medians of three rounds on an idle host
  rows:
    1 member, put, 1 client: [2261, 1375]
    1 member, put, 100 clients: [15925, 11350]
    1 member, transaction, 100 clients: [12252, 8410]
    1 member, get, 16 clients: [25398, 20642]
    1 member, get, 100 clients: [29465, 19245]
    1 member, 500 keys, 16 clients: [1194, 381]
    1 member, events, 200 watchers: [293039, 76675]
    3 members, put, 1 client: [660, 495]
    3 members, put, 100 clients: [9546, 5130]
    3 members, transaction, 100 clients: [8680, 4272]
    3 members, get, 16 clients: [7552, 7088]
    3 members, get, 100 clients: [16074, 12697]
    3 members, 500 keys, 16 clients: [705, 372]
    3 members, events, 200 watchers: [210058, 76102]
cores:
  title: Requests per second on simulated cores (higher is better)
  command: cores
  commit: 982a92867
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one round on an idle host
  rows:
    Creates, 1 core: [161, 46]
    Creates, 8 cores: [1216, 496]
    Gets, 1 core: [541, 80]
    Gets, 8 cores: [3251, 782]
large:
  title: Latency and memory by cluster size (lower is better)
  command: large ARGS=--pods-per-node=10
  commit: 982a92867
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one sample of 30 seconds for each size, on an idle host
  rows:
    Pod create p99, 500 nodes, ms: [9, 200]
    Pod create p99, 1000 nodes, ms: [18, 763]
    Pod create p99, 2000 nodes, ms: [38, 6855]
    Apiserver memory, 500 nodes, MB: [200, 882]
    Apiserver memory, 1000 nodes, MB: [309, 1450]
    Apiserver memory, 2000 nodes, MB: [699, 2523]
idle:
  title: Idle control plane after its start (lower is better)
  command: idle
  commit: aed47042c
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one sample of a minute, beside five idle nodes
  rows:
    CPU, % of a core: [0.15, 2.75]
    Memory, MB: [142, 466]
    Disk writes, MB per hour: [2.5, 58]
    Disk flushes per hour: [420, 7080]
idle-after-use:
  title: Idle control plane after use (lower is better)
  command: idle
  commit: aed47042c
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one sample of a minute, beside five idle nodes
  rows:
    CPU after use, % of a core: [0.22, 3.48]
    Memory after use, MB: [246, 983]
kubelet:
  title: Kubelet, seconds (lower is better)
  command: kubelet ARGS=--rounds=1
  commit: 982a92867
  peer: kubelet 1.34.3 on containerd 1.6.20
  conditions: medians of five single pods and three batches on an idle host
  rows:
    Start 1 pod: [0.17, 0.99]
    Start 20 pods: [1.68, 4.06]
    Delete 20 pods: [1.35, 3.77]
full-node:
  title: Kubelet of a full node (lower is better)
  command: kubelet ARGS=--rounds=1
  commit: 982a92867
  peer: kubelet 1.34.3 on containerd 1.6.20
  conditions: one round on an idle host
  rows:
    Start 100 pods, s: [12.1, 26.1]
    Delete 110 pods, s: [8.7, 19.9]
    Rolling update of 50 pods, s: [12.2, 21]
    110 idle pods, % of a core: [1.3, 11.5]
    110 idle pods, MB: [95, 122]
