# `up` starts what has exited, and restart policies repeat only what they should.
cat > compose.yaml <<'END'
x-task: &task {image: skiff.local/toolbox, volumes: [".:/project"], working_dir: /project, stop_grace_period: 1s}
services:
  migrate: {<<: *task, command: [sh, -ec, "cat *.sql >> applied; test ! -e broken"]}
  web:
    <<: *task
    command: [sh, -c, "echo start >> web; exec web"]
    depends_on: {migrate: {condition: service_completed_successfully}}
  server: {<<: *task, restart: "no", command: [sh, -c, "echo start >> server; until rm quit; do sleep 0.5; done"]}
  retried: {<<: *task, restart: on-failure, command: [sh, -c, "echo try >> retried; test `wc -l < retried` -ge 2"]}
  plain: {<<: *task, command: [sh, -c, "echo run >> plain"]}
END
echo one > 1.sql
up
touch quit
await 'test "$(running)" = web'
show "first runs" cat applied retried server web
or_reported "a task without a policy runs once" 'give it `restart: "no"`' test "$(cat plain)" = run
echo two > 2.sql
rm plain
up
await 'test -e plain && test "$(running | xargs)" = "server web"'
show "second runs" cat applied retried server web
step restart server
await 'test "$(wc -l < server)" = 3'
step stop server
show running running
up server
await 'test "$(wc -l < server)" = 4'
touch broken
up web
rm broken
up web
