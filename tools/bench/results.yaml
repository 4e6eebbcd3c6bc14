# The latest recorded runs. `make reference` renders them as tables and plots in docs/benchmarks.md.
# `command` follows `make bench NAME=`. `commit` must be on main. Rows are [skiff, upstream].
creates:
  title: Creates per second (higher is better)
  command: creates ARGS=--rounds=3
  commit: 0487bc46
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: medians of three rounds on a busy host
  rows:
    Pods that differ, 16 connections: [341, 193]
    Pods with equal containers, 16: [475, 196]
    Identical pods, 16: [612, 192]
    Identical pods as protobuf, 16: [555, 195]
    Secrets of 150 KB, 4: [101, 59]
    ConfigMaps, 32: [1686, 498]
    ConfigMaps, 1: [205, 127]
operators:
  title: Operator workloads, seconds (lower is better)
  command: operators ARGS=--manifests=DIRECTORY
  commit: 0487bc46
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: medians of three rounds on a busy host
  rows:
    Install 10 CRDs: [1.1, 2.5]
    Apply them unchanged: [0.9, 2.2]
    First OpenAPI v3, 2 documents: [0.16, 0.016]
    First OpenAPI v2 as protobuf: [0.59, 1.5]
    Create 200 PrometheusRules: [1.2, 2.5]
    Dry-run apply of those rules: [0.68, 2.2]
    Create 200 Prometheuses: [0.86, 2.1]
    600 patches of their status: [1.3, 4.9]
    Create 150 Deployments: [1.2, 2.8]
    300 applies of unchanged Deployments: [0.85, 3.6]
    20 lists of the rules: [0.2, 1.4]
    12 lists of the CRDs: [0.086, 1.3]
operator-waits:
  title: Another client's longest wait, ms (lower is better)
  command: operators ARGS=--manifests=DIRECTORY
  commit: 0487bc46
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: medians of three rounds on a busy host
  rows:
    Install 10 CRDs: [153, 264]
    Apply them unchanged: [55, 267]
    First OpenAPI v3, 2 documents: [21, 4]
    First OpenAPI v2 as protobuf: [19, 145]
    Create 200 PrometheusRules: [28, 79]
    Dry-run apply of those rules: [19, 76]
    Create 200 Prometheuses: [51, 52]
    600 patches of their status: [20, 88]
    Create 150 Deployments: [80, 146]
    300 applies of unchanged Deployments: [22, 132]
    20 lists of the rules: [11, 162]
    12 lists of the CRDs: [9, 183]
pods:
  title: 15,000 pods on 500 nodes (lower is better)
  command: pods
  commit: 0487bc46
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one round on a busy host
  rows:
    Control-plane memory before, MB: [143, 456]
    Control-plane memory after, MB: [422, 1984]
    List all pods as JSON, s: [0.31, 2.5]
    List one node's pods, ms: [2.5, 8.2]
    Restart until all are listed, s: [2.5, 7.4]
sched:
  title: Pods bound per second (higher is better)
  command: sched ARGS="--rounds=1 --pods=1000 --nodes=500"
  commit: 0487bc46
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one round on a busy host
  rows:
    1000 pods, 500 nodes: [498, 218]
    With zone spread: [672, 235]
    With spread and anti-affinity: [474, 199]
controllers:
  title: Deployment of 500 pods, seconds (lower is better)
  command: controllers ARGS="--rounds=1 --pods=500"
  commit: 0487bc46
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: one round on a busy host
  rows:
    Create: [3.5, 7.4]
    Rolling update: [5.0, 11.9]
    Delete: [2.3, 6.8]
store:
  title: Datastore operations per second (higher is better)
  command: store ARGS="--seconds=0.5 --keys=0"
  commit: 0487bc46
  peer: etcd 3.5.16
  conditions: medians of three rounds on a busy host
  rows:
    1 member, put, 1 client: [400, 510]
    1 member, put, 100 clients: [8211, 5443]
    1 member, transaction, 100 clients: [6485, 5589]
    1 member, get, 16 clients: [6938, 8699]
    1 member, get, 100 clients: [9234, 8403]
    1 member, 500 keys, 16 clients: [553, 335]
    1 member, events, 200 watchers: [106071, 47352]
    3 members, put, 1 client: [494, 426]
    3 members, put, 100 clients: [7097, 4341]
    3 members, transaction, 100 clients: [5757, 4174]
    3 members, get, 16 clients: [3044, 4462]
    3 members, get, 100 clients: [10627, 10263]
    3 members, 500 keys, 16 clients: [530, 349]
    3 members, events, 200 watchers: [156861, 59088]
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
  commit: a8f9447a
  peer: Kubernetes 1.34.3 and etcd 3.5.16
  conditions: only its first one-minute sample, both sides at once, at normal priority on a busy host
  rows:
    CPU, % of a core: [0.2, 3.7]
    Memory, MB: [145, 471]
    Disk writes, MB per hour: [2.5, 61]
    Disk flushes per hour: [480, 7379]
idle-after-use:
  title: Idle control plane after use (lower is better)
  command: idle
  commit: 29a472c5
  peer: Kubernetes 1.36.2 and etcd 3.6
  conditions: an older run, possibly with compiled modules
  rows:
    CPU after use, % of a core: [0.17, 3.83]
    Memory after use, MB: [239, 857]
kubelet:
  title: Kubelet, seconds (lower is better)
  command: kubelet ARGS="--rounds=1 --only=few"
  commit: 0487bc46
  peer: kubelet 1.34.3 on containerd 1.6.20
  conditions: medians of five single pods and three batches on a busy host
  rows:
    Start 1 pod: [0.27, 0.99]
    Start 20 pods: [2.47, 5.38]
    Delete 20 pods: [1.63, 4.96]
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
