target: svc/app --request=/
expect: index.html is not in volume v
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: app}
spec:
  selector:
    matchLabels: {app: app}
  template:
    metadata:
      labels: {app: app}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: app
        image: skiff.local/toolbox
        volumeMounts:
        - {name: v, mountPath: /www}
      volumes:
      - name: v
        emptyDir: {}
---
apiVersion: v1
kind: Service
metadata: {name: app}
spec:
  selector: {app: app}
  ports:
  - {port: 80, targetPort: 8080}
