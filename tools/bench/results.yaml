# The latest recorded runs. `make reference` renders them as tables and plots in docs/benchmarks.md.
# `command` follows `make bench NAME=`. `commit` must be on main. Rows are [skiff, upstream].
home-cluster:
  title: Aged home cluster (lower is better)
  command: home-cluster ARGS="--seconds=120 --rounds=3"
  commit: "7f57929e"
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one sample of two minutes and three runs of Helm 4.2, on a host that was otherwise nearly idle
  rows:
    "Memory, MB": [265, 1450]
    "Controller manager's memory, MB": [44.6, 134]
    "CPU, % of a core": [4.47, 19.7]
    "Disk writes, GB a day": [2.75, 26.4]
    "Disk flushes, thousands a day": [212, 3010]
    "helm list -A: CPU in total, s": [2.89, 5.11]
    "helm list -A: the server's share, s": [0.7, 1.45]
    "Restart after a kill, s": [3.89, 18.2]
    "Restart: CPU, s": [4.57, 18.7]
    "Restart: memory afterwards, MB": [202, 927]
    "Restarted controller manager, MB": [45.9, 122]
creates:
  title: Creates per second (higher is better)
  command: creates ARGS=--rounds=3
  commit: 07989f3e
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: medians of three rounds on an idle host
  rows:
    Pods that differ, 16 connections: [359, 383]
    Pods with equal containers, 16: [445, 405]
    Identical pods, 16: [729, 344]
    Identical pods as protobuf, 16: [737, 366]
    Secrets of 150 KB, 4: [126, 72]
    ConfigMaps, 32: [2182, 965]
    ConfigMaps, 1: [621, 313]
operators:
  title: Operator workloads, seconds (lower is better)
  command: operators ARGS=--manifests=DIRECTORY
  commit: 07989f3e
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: medians of three rounds on an idle host
  rows:
    Install 10 CRDs: [1.07, 1.51]
    Apply them unchanged: [1.09, 1.84]
    First OpenAPI v3, 2 documents: [0.176, 0.012]
    First OpenAPI v2 as protobuf: [0.77, 1.32]
    Create 200 PrometheusRules: [1.08, 1.93]
    Dry-run apply of those rules: [0.68, 1.64]
    Create 200 Prometheuses: [0.6, 1.09]
    600 patches of their status: [1.08, 2.81]
    Create 150 Deployments: [1.27, 1.75]
    300 applies of unchanged Deployments: [1.25, 2.48]
    20 lists of the rules: [0.22, 1.1]
    12 lists of the CRDs: [0.09, 0.84]
operator-waits:
  title: Another client's longest wait, ms (lower is better)
  command: operators ARGS=--manifests=DIRECTORY
  commit: 07989f3e
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: medians of three rounds on an idle host
  rows:
    Install 10 CRDs: [70, 186]
    Apply them unchanged: [72, 156]
    First OpenAPI v3, 2 documents: [10, 5]
    First OpenAPI v2 as protobuf: [9, 122]
    Create 200 PrometheusRules: [32, 55]
    Dry-run apply of those rules: [16, 69]
    Create 200 Prometheuses: [65, 27]
    600 patches of their status: [16, 64]
    Create 150 Deployments: [54, 75]
    300 applies of unchanged Deployments: [32, 84]
    20 lists of the rules: [9, 136]
    12 lists of the CRDs: [9, 121]
pods:
  title: 15,000 pods on 500 nodes (lower is better)
  command: pods
  commit: 07989f3e
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one round on an idle host
  rows:
    Control-plane memory before, MB: [155, 461]
    Control-plane memory after, MB: [434, 1965]
    List all pods as JSON, s: [0.18, 1.47]
    List one node's pods, ms: [1.5, 5.7]
    Restart until all are listed, s: [1.6, 4.6]
sched:
  title: Pods bound per second (higher is better)
  command: sched ARGS="--rounds=1 --pods=1000 --nodes=500"
  commit: 07989f3e
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one round on an idle host
  rows:
    1000 pods, 500 nodes: [506, 235]
    With zone spread: [457, 184]
    With spread and anti-affinity: [409, 151]
controllers:
  title: Deployment of 500 pods, seconds (lower is better)
  command: controllers ARGS="--rounds=1 --pods=500"
  commit: 07989f3e
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one round on an idle host
  rows:
    Create: [3.3, 5.1]
    Rolling update: [5.8, 9.5]
    Delete: [2.8, 6.3]
store:
  title: Datastore operations per second (higher is better)
  command: store ARGS="--seconds=0.5 --keys=0"
  commit: 07989f3e
  peer: etcd 3.5.16
  conditions: medians of three rounds on an idle host
  rows:
    1 member, put, 1 client: [2086, 1713]
    1 member, put, 100 clients: [15324, 11036]
    1 member, transaction, 100 clients: [13732, 9933]
    1 member, get, 16 clients: [10112, 11813]
    1 member, get, 100 clients: [13299, 16424]
    1 member, 500 keys, 16 clients: [693, 378]
    1 member, events, 200 watchers: [224351, 84061]
    3 members, put, 1 client: [692, 737]
    3 members, put, 100 clients: [9338, 5234]
    3 members, transaction, 100 clients: [6444, 4147]
    3 members, get, 16 clients: [4390, 5600]
    3 members, get, 100 clients: [12841, 12356]
    3 members, 500 keys, 16 clients: [522, 333]
    3 members, events, 200 watchers: [169472, 69093]
cores:
  title: Requests per second on simulated cores (higher is better)
  command: cores
  commit: 11acd33a
  peer: Kubernetes 1.36.2 and etcd 3.6
  conditions: an older run, possibly with compiled modules
  rows:
    Creates, 1 core: [272, 42]
    Creates, 8 cores: [1650, 402]
    Gets, 1 core: [514, 61]
    Gets, 8 cores: [3233, 612]
large:
  title: Latency and memory by cluster size (lower is better)
  command: large
  commit: 11acd33a
  peer: Kubernetes 1.36.2 and etcd 3.6
  conditions: an older run, possibly with compiled modules
  rows:
    Pod create p99, 500 nodes, ms: [8, 140]
    Pod create p99, 1000 nodes, ms: [27, 2800]
    Pod create p99, 2000 nodes, ms: [77, 10000]
    Apiserver memory, 500 nodes, MB: [195, 893]
    Apiserver memory, 1000 nodes, MB: [299, 1491]
    Apiserver memory, 2000 nodes, MB: [686, 2582]
idle:
  title: Idle control plane after its start (lower is better)
  command: idle
  commit: 07989f3e
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one sample of a minute, beside five idle nodes
  rows:
    CPU, % of a core: [0.25, 3.98]
    Memory, MB: [139, 473]
    Disk writes, MB per hour: [3.7, 61]
    Disk flushes per hour: [600, 7200]
idle-after-use:
  title: Idle control plane after use (lower is better)
  command: idle
  commit: 07989f3e
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one sample of a minute, beside five idle nodes
  rows:
    CPU after use, % of a core: [0.28, 5.28]
    Memory after use, MB: [235, 967]
kubelet:
  title: Kubelet, seconds (lower is better)
  command: kubelet ARGS="--rounds=1 --only=few"
  commit: 07989f3e
  peer: kubelet 1.34.3 on containerd 1.6.20
  conditions: medians of five single pods and three batches on an idle host
  rows:
    Start 1 pod: [0.16, 0.98]
    Start 20 pods: [1.92, 3.91]
    Delete 20 pods: [1.39, 3.19]
full-node:
  title: Kubelet of a full node (lower is better)
  command: kubelet
  commit: 2221d40f
  peer: kubelet 1.36.2
  conditions: an older run, possibly with compiled modules
  rows:
    Start 100 pods, s: [18, 30]
    Delete 110 pods, s: [10, 27]
    Rolling update of 50 pods, s: [13, 26]
    110 idle pods, % of a core: [1.4, 14.1]
    110 idle pods, MB: [77, 132]
