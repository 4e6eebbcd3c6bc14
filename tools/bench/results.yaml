# The latest recorded runs. `make reference` renders them as tables and plots in docs/benchmarks.md.
# `commit` recorded the run. Rows are [skiff, upstream].
creates:
  title: Creates per second (higher is better)
  commit: 11acd33a
  rows:
    Pods that differ, 16 connections: [560, 423]
    Pods with equal containers, 16: [671, 435]
    Identical pods, 16: [935, 330]
    Identical pods as protobuf, 16: [1420, 506]
    Secrets of 150 KB, 4: [182, 88]
    ConfigMaps, 32: [3212, 968]
    ConfigMaps, 1: [1112, 386]
pods:
  title: 15,000 pods on 500 nodes (lower is better)
  commit: 11acd33a
  rows:
    Control-plane memory before, MB: [151, 503]
    Control-plane memory after, MB: [433, 1942]
    List all pods as JSON, s: [0.23, 1.4]
    List one node's pods, ms: [1.3, 5.8]
    Restart until all are listed, s: [1.7, 2.8]
sched:
  title: Pods bound per second (higher is better)
  commit: 09e2d471
  rows:
    3000 pods, 1000 nodes: [523, 125]
    With zone spread: [509, 71]
    With spread and anti-affinity: [459, 56]
    10,000 pods, 5000 nodes: [504, 86]
controllers:
  title: Deployment of 1000 pods, seconds (lower is better)
  commit: 5250900c
  rows:
    Create: [5.1, 12.3]
    Rolling update: [6.9, 22.9]
    Delete: [2.2, 9.7]
cores:
  title: Requests per second on simulated cores (higher is better)
  commit: 11acd33a
  rows:
    Creates, 1 core: [272, 42]
    Creates, 8 cores: [1650, 402]
    Gets, 1 core: [514, 61]
    Gets, 8 cores: [3233, 612]
large:
  title: Latency and memory by cluster size (lower is better)
  commit: 11acd33a
  rows:
    Pod create p99, 500 nodes, ms: [8, 140]
    Pod create p99, 1000 nodes, ms: [27, 2800]
    Pod create p99, 2000 nodes, ms: [77, 10000]
    Apiserver memory, 500 nodes, MB: [195, 893]
    Apiserver memory, 1000 nodes, MB: [299, 1491]
    Apiserver memory, 2000 nodes, MB: [686, 2582]
idle:
  title: Idle control plane (lower is better)
  commit: 29a472c5
  rows:
    CPU after start, % of a core: [0.17, 2.2]
    CPU after use, % of a core: [0.17, 3.83]
    Memory after start, MB: [142, 387]
    Memory after use, MB: [239, 857]
kubelet:
  title: Kubelet (lower is better)
  commit: 2221d40f
  rows:
    Start 1 pod, s: [0.33, 0.82]
    Start 20 pods, s: [2.8, 5.6]
    Start 100 pods, s: [18, 30]
    Delete 110 pods, s: [10, 27]
    Rolling update of 50 pods, s: [13, 26]
    110 idle pods, % of a core: [1.4, 14.1]
    110 idle pods, MB: [77, 132]
