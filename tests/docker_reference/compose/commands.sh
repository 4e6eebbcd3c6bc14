# logs, ps, exec, run, restart and build.
printf 'FROM skiff.local/toolbox\nRUN cat /proc/sys/kernel/random/uuid > /build\nENTRYPOINT ["env", "FROM=image"]\n' > Dockerfile
cat > compose.yaml <<'END'
services:
  web:
    build: .
    command: [sh, -c, "echo first; echo started $$EDIT; exec web"]
    environment: {EDIT: before}
    depends_on: [db]
  db: {image: skiff.local/toolbox}
END
step build
echo input | compose run --rm -T -e A=1 -w /tmp -u www web sh -c 'cat; echo $A $FROM $PWD `id -u`; echo error >&2; exit 7'
echo "exit code $?"
show running running
show entrypoint compose run --rm -T --no-deps --entrypoint 'sh -c' web 'echo "[$FROM]"'
step exec -T web true
up
echo input | compose exec -T -e A=1 -w /tmp web sh -c 'cat; echo $A $EDIT $PWD; echo error >&2; exit 8'
echo "exit code $?"
{ compose logs web; compose logs --no-log-prefix --tail 1 web; } | sed 's/.\[2K//'
step logs missing
$ENGINE compose logs --follow > ../followed 3>&- &
BACKGROUND=$!
await 'grep "started before" ../followed'
inside web 'echo later > /proc/1/fd/1'
await 'grep later ../followed'
sed -i s/before/after/ compose.yaml
step restart web
show "after a restart" inside web 'echo $EDIT'
build=$(inside web 'cat /build')
step build --no-cache web
step up --detach
succeeds "the same build" inside web "grep $build /build"
