# A pod with every kind of volume that needs no driver, and an Ingress, so that HAProxy runs.
{apiVersion: v1, kind: ConfigMap, metadata: {name: app}, data: {marker: text}}
---
{apiVersion: v1, kind: Secret, metadata: {name: app}, stringData: {marker: text}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: app}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: app}
spec:
  rules:
    - host: local-users.example.org
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: app, port: {number: 80}}}}]}
---
apiVersion: v1
kind: Pod
metadata: {name: app}
spec:
  terminationGracePeriodSeconds: 0
  shareProcessNamespace: true
  containers:
    - name: app
      image: skiff.local/toolbox:latest
      command: [sleep, 1d]
      stdin: true
      volumeMounts:
        - {name: disk, mountPath: /writable/disk}
        - {name: disk, mountPath: /writable/sub-path, subPath: below}
        - {name: memory, mountPath: /writable/memory}
        - {name: claim, mountPath: /writable/claim}
        - {name: ephemeral, mountPath: /writable/ephemeral}
        - {name: config, mountPath: /config}
        - {name: secret, mountPath: /secret}
        - {name: downward, mountPath: /downward}
        - {name: projected, mountPath: /projected}
        - {name: image, mountPath: /image}
  volumes:
    - {name: disk, emptyDir: {}}
    - {name: memory, emptyDir: {medium: Memory}}
    - {name: claim, persistentVolumeClaim: {claimName: app}}
    - name: ephemeral
      ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}}
    - {name: config, configMap: {name: app}}
    - {name: secret, secret: {secretName: app}}
    - {name: downward, downwardAPI: {items: [{path: name, fieldRef: {fieldPath: metadata.name}}]}}
    - {name: projected, projected: {sources: [{serviceAccountToken: {path: token}}]}}
    - {name: image, image: {reference: "skiff.local/toolbox:latest", pullPolicy: Never}}
