apiVersion: v1
kind: Secret
metadata: {name: api-key}
data:
  key: {{ .Values.apiKey | b64enc }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: website-operator}
spec:
  selector:
    matchLabels: {app: website-operator}
  template:
    metadata:
      labels: {app: website-operator}
    spec:
      serviceAccountName: website-operator
      containers:
      - name: operator
        image: {{ .Values.image }}
        volumeMounts:
        - {name: api-key, mountPath: /etc/api}
      volumes:
      - name: api-key
        secret: {secretName: api-key}
