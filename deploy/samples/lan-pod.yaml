# A pod with its own address on the LAN, for mDNS and other discovery. It needs Multus; see docs/multus.md.
# Change the address in the annotation below before you apply it.
apiVersion: v1
kind: Namespace
metadata:
  name: home
---
apiVersion: k8s.cni.cncf.io/v1
kind: NetworkAttachmentDefinition
metadata:
  name: lan
  namespace: home
spec:
  # macvlan: an interface with its own MAC address, on the node's interface that has the default route.
  # tuning: accept multicast on it, although the pod's main routes lead through eth0.
  # sbr: use it only for packets from its own address, so that Services, the node and host ports work as before.
  config: |
    {
      "cniVersion": "1.0.0",
      "name": "lan",
      "plugins": [
        {"type": "macvlan", "capabilities": {"ips": true}, "ipam": {"type": "static"}},
        {"type": "tuning", "capabilities": {"mac": true}, "sysctl": {"net.ipv4.conf.all.rp_filter": "2"}},
        {"type": "sbr"}
      ]
    }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: hub
  namespace: home
spec:
  strategy: {type: Recreate}  # two pods must not have the address at once
  selector:
    matchLabels: {app: hub}
  template:
    metadata:
      labels: {app: hub}
      annotations:
        # Choose a free address outside your router's DHCP range, and another MAC address for each such pod.
        k8s.v1.cni.cncf.io/networks: '[{"name": "lan", "ips": ["192.168.1.240/24"], "mac": "02:00:00:00:01:f0"}]'
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: hub
          image: skiff.local/toolbox
          imagePullPolicy: Never
          command: [sh, -c, "mkdir -p /tmp/www; echo hub > /tmp/www/index.html; exec httpd -f -p 8080 -h /tmp/www"]
