# `run` builds only missing images, and leaves unchanged dependencies running.
echo first > sql
printf 'FROM skiff.local/toolbox\nCOPY sql /\n' > Dockerfile
cat > compose.yaml <<'END'
x-app: &app {build: ., stop_grace_period: 1s, volumes: ["./out:/out"]}
services:
  migrate: {<<: *app, command: [sh, -c, "cat /sql >> /out/applied"]}
  web:
    <<: *app
    command: [sh, -c, "echo $$MODE >> /out/web; exec sleep 9999"]
    environment: {MODE: start}
    depends_on: {migrate: {condition: service_completed_successfully, restart: true}}
  tests: {<<: *app, command: [cat, /sql], depends_on: [web]}
END
tests() { compose run --rm -T "$@" tests | tail -n 1; sleep 1; echo applied $(cat out/applied) web $(cat out/web); }
show "without images" tests
echo draft > sql
show "after an edit" tests
sed -i 's/MODE: start/MODE: edited/' compose.yaml
show "after an edit of the file" tests
show "with --build" tests --build
