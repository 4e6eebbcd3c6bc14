target: ing/app --request=/
expect: path /shop on without a rewrite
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
      - {name: app, image: skiff.local/toolbox}
---
apiVersion: v1
kind: Service
metadata: {name: app}
spec:
  selector: {app: app}
  ports:
  - {port: 80, targetPort: 8080}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: app}
spec:
  rules:
  - host: rewrite.example
    http:
      paths:
      - path: /shop
        pathType: Prefix
        backend:
          service:
            name: app
            port: {number: 80}
