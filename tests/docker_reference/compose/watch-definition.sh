# --watch applies no edit of the project's definition, not even with a rebuild. The next `up` does.
mkdir app host source
echo marker > host/marker
cd app
export COMPOSE_PROJECT_NAME=watch-definition
echo v1 > ../source/requirements
echo A=before > .env
echo B=before > settings
printf 'FROM skiff.local/toolbox\nCOPY requirements /\n' > ../source/Dockerfile
cat > compose.yaml <<'END'
services:
  web:
    build: ../source
    stop_grace_period: 1s
    env_file: settings
    environment: {A: $A}
    develop: {watch: [{action: rebuild, path: ../source/requirements}]}
    volumes:
      - .:/app
END
state() { inside web 'echo $A $B $C; cat /host/marker'; }
$ENGINE compose up --build --watch >&2 3>&- &
BACKGROUND=$!
await 'grep -qE "Watch(ing for| enabled)" "$LOG" && inside web true && sleep 2'
inside web 'cd /app; touch /same-container; echo "      - ../host:/host" >> compose.yaml; echo A=after > .env; echo B=after > settings
  echo "services: {web: {environment: {C: override}}}" > compose.override.yaml'
sleep 10
show "after the edits" inside web 'ls /same-container'
echo v2 > ../source/requirements
await 'inside web "grep v2 /requirements"'
show "after a rebuild" state
if [ "$ENGINE" = skiff ]; then await 'grep -q "settings.* changed.*not applied" "$LOG"'; fi
kill -KILL $BACKGROUND
up
show "after up" state
