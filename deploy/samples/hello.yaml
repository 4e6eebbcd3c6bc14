# Three pods that respond to HTTP with their names, behind a Service: port 80, and port 30080 of the node's address (not of
# localhost, as with upstream's nftables proxy).
# The page comes from a ConfigMap: change it, and within a minute every pod shows the new one.
apiVersion: v1
kind: ConfigMap
metadata:
  name: hello
data:
  greeting: "hello from"
  serve.sh: |
    #!/bin/sh
    # The page is the greeting and the name of the pod; it is written again when the greeting has changed.
    page() {
      new="$(cat /etc/hello/greeting) $(hostname)"
      [ "$new" = "$(cat /www/index.html)" ] || echo "$new" > /www/index.html
    }
    mkdir -p /www && touch /www/index.html && page
    while sleep 5; do page; done &
    echo "$(hostname) answers on port 8080"
    trap 'exit 0' TERM INT
    httpd -f -p 8080 -h /www &
    wait $!
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: hello
  labels:
    app: hello
spec:
  replicas: 3
  selector:
    matchLabels:
      app: hello
  template:
    metadata:
      labels:
        app: hello
    spec:
      containers:
        - name: web
          image: skiff.local/toolbox:latest
          imagePullPolicy: IfNotPresent
          command: ["sh", "/etc/hello/serve.sh"]
          ports:
            - name: http
              containerPort: 8080
          readinessProbe:
            httpGet:
              path: /
              port: http
            periodSeconds: 2
          resources:
            requests:
              cpu: 10m
              memory: 16Mi
          volumeMounts:
            - name: hello
              mountPath: /etc/hello
      volumes:
        - name: hello
          configMap:
            name: hello
---
apiVersion: v1
kind: Service
metadata:
  name: hello
  labels:
    app: hello
spec:
  type: NodePort
  selector:
    app: hello
  ports:
    - name: http
      port: 80
      targetPort: http
      nodePort: 30080
