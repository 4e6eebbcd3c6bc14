target: job/app
expect: completed although cp failed
---
apiVersion: batch/v1
kind: Job
metadata: {name: app}
spec:
  template:
    metadata:
      labels: {app: app}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - name: main
        image: skiff.local/toolbox
        imagePullPolicy: IfNotPresent
        command: [sh, -c, cp /data/x /tmp; echo done]
      restartPolicy: Never
