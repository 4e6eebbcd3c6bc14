target: pod/app
expect: writes its data to /srv/shop, in its writable layer, while PVC data at /data is empty
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: app}
spec:
  terminationGracePeriodSeconds: 1
  containers:
  - name: app
    image: skiff.local/toolbox
    command: [sh, -c, sleep 1; mkdir -p /srv/shop; date > /srv/shop/orders.db; sleep 1d]
    volumeMounts: [{name: v, mountPath: /data}]
  volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]
