# Upstream's Multus, restricted so that a pod can use only the networks of its own namespace. See docs/multus.md.
#   sudo skiff up --cni-chaining      # on each node
#   kubectl apply -k deploy/samples/multus
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - https://raw.githubusercontent.com/k8snetworkplumbingwg/multus-cni/v4.3.0/deployments/multus-daemonset-thick.yml
  - default-network-policy.yaml
images:
  - {name: ghcr.io/k8snetworkplumbingwg/multus-cni, newTag: v4.3.0-thick}
patches:
  # Upstream's settings, and the last two. Without globalNamespaces, every pod could use the networks of `default`.
  - patch: |
      apiVersion: v1
      kind: ConfigMap
      metadata: {name: multus-daemon-config, namespace: kube-system}
      data:
        daemon-config.json: |
          {
            "chrootDir": "/hostroot",
            "cniVersion": "0.3.1",
            "logLevel": "verbose",
            "logToStderr": true,
            "cniConfigDir": "/host/etc/cni/net.d",
            "multusAutoconfigDir": "/host/etc/cni/net.d",
            "multusConfigFile": "auto",
            "socketDir": "/host/run/multus/",
            "namespaceIsolation": true,
            "globalNamespaces": "multus-shared"
          }
