apiVersion: v1
kind: ConfigMap
metadata: {name: migrations}
data:
  001.sql: CREATE TABLE IF NOT EXISTS visits (website TEXT, day TEXT);
  002.sql: CREATE INDEX IF NOT EXISTS by_website ON visits (website);
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: database}
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 1Gi}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: migrate-{{ .Release.Revision }}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      containers:
      - name: migrate
        image: {{ .Values.migrationImage }}
        args: [/migrations]
        env:
        - {name: DATABASE, value: /data/websites.db}
        volumeMounts:
        - {name: migrations, mountPath: /migrations}
        - {name: data, mountPath: /data}
      volumes:
      - name: migrations
        configMap: {name: migrations}
      - name: data
        persistentVolumeClaim: {claimName: database}
