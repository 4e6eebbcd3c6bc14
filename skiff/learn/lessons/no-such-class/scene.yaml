apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: table}
spec: {storageClassName: learn-quick, accessModes: [ReadWriteOnce], resources: {requests: {storage: 50Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: table}
spec:
  selector: {matchLabels: {app: table}}
  template:
    metadata: {labels: {app: table}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: table}}]
      containers:
      - {name: table, image: skiff.local/toolbox, volumeMounts: [{name: data, mountPath: /data}]}
