# --watch leaves services without develop.watch alone, so the draft of a migration does not run.
mkdir src sql
echo v1 | tee src/index.html requirements > /dev/null
echo first > sql/1
printf 'FROM skiff.local/toolbox\nCOPY . /app\n' > Dockerfile
echo out > .dockerignore
cat > compose.yaml <<'END'
x-app: &app {build: ., stop_grace_period: 1s, volumes: ["./out:/out"]}
services:
  migrate: {<<: *app, command: [sh, -c, "cat /app/sql/* >> /out/applied"]}
  worker: {<<: *app, command: [sh, -c, "echo start >> /out/worker; exec sleep 9999"]}
  web:
    <<: *app
    command: [sh, -c, "echo start >> /out/web; exec sleep 9999"]
    healthcheck: {test: "! grep broken /app/requirements", interval: 1s}
    depends_on: {migrate: {condition: service_completed_successfully}}
    develop:
      watch:
        - {action: sync, path: src, target: /app/src}
        - {action: rebuild, path: requirements}
END
$ENGINE compose up --build --watch >&2 3>&- &
BACKGROUND=$!
await 'grep -qE "Watch(ing for| enabled)" "$LOG" && test -e out/web && test -e out/worker && sleep 2'
echo draft > sql/2
echo v2 > src/index.html
await 'inside web "grep v2 /app/src/index.html" && sleep 5'
show "after a sync" cat out/applied out/web out/worker
echo broken > requirements
await 'inside web "grep broken /app/requirements"'
echo repaired > requirements
await 'inside web "grep repaired /app/requirements"'
# Docker Compose 2.26 starts the old container of the migration again.
show "after two rebuilds" sh -c 'sort -u out/applied; cat out/worker'
show "the worker's files" inside worker 'cat /app/requirements /app/sql/*'
if [ "$ENGINE" = skiff ]; then await 'grep -q "migrate is outdated" "$LOG" && test "$(cat out/applied)" = first'; fi
