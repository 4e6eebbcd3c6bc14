# --watch syncs, rebuilds and shows the logs.
mkdir src
echo v1 | tee src/index.html src/old requirements > /dev/null
printf 'FROM skiff.local/toolbox\nCOPY requirements /\nCOPY src /www\n' > Dockerfile
echo '**/*.secret' > .dockerignore
cat > compose.yaml <<'END'
services:
  migrate: {image: skiff.local/toolbox, restart: "no", command: [sh, -c, "echo ran >> /out/runs"], volumes: ["./out:/out"]}
  web:
    build: .
    command: [sh, -c, "echo serving `cat /requirements`; httpd -p 8080 -h /www; until rm /crash 2>&-; do sleep 0.2; done; exit 1"]
    restart: always
    stop_grace_period: 1s
    ports: ["8160:8080"]
    develop:
      watch:
        - {action: sync, path: src, target: /www, ignore: [cache/]}
        - {action: rebuild, path: requirements}
END
$ENGINE compose up --build --watch >&2 3>&- &
BACKGROUND=$!
await 'grep -qE "Watch(ing for| enabled)" "$LOG" && grep -q "| serving v1" "$LOG" && sleep 2'
inside web 'touch /same-container'
mkdir src/cache src/new
sleep 1
echo v2 | tee src/cache/file src/a.secret "src/new/a b" src/index.html > /dev/null
rm src/old
await 'get localhost:8160 | grep v2 && ! get localhost:8160/old'
show "after a sync" inside web 'ls /same-container; find /www -type f | sort'
inside web 'touch /crash'
await 'inside web "test ! -e /crash" && sleep 2 && get localhost:8160 | grep v2'
echo v3 > requirements
await 'inside web "grep v3 /requirements" && get localhost:8160'
show "after a rebuild" inside web 'ls /same-container; cat /www/index.html'
# Docker Compose 2.26 repeats the migration at each rebuild, and loses the log at a crash.
if [ "$ENGINE" = skiff ]; then await 'grep -q "| serving v3" "$LOG" && test "$(cat out/runs)" = ran'; fi
