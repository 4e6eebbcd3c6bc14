# A published port is a socket of the host.
cat > compose.yaml <<'END'
services:
  web:
    image: skiff.local/toolbox
    ports: ["${PORT:-8110}:8080"]
    healthcheck: {test: "test ! -e /tmp/sick", interval: 1s, retries: 1}
END
echo host > index.html
../busybox httpd -f -p 127.0.0.1:8111 >&2 3>&- &
BACKGROUND=$!
await 'get 127.0.0.1:8111'
for port in 127.0.0.1:8111 8111; do (export PORT=$port; up); done
show "the host's server" get 127.0.0.1:8111
up
up
show localhost get localhost:8110
step -p ports-second up --detach
step -p ports-second down
inside web 'touch /tmp/sick'
await 'compose ps | grep unhealthy'
sleep 2
show "while unhealthy" get localhost:8110
sed -i s/web:/renamed:/ compose.yaml
up
up --remove-orphans
await 'get localhost:8110'
export PORT=127.0.0.1:8110
up
await 'get localhost:8110'
succeeds "on the LAN address" get "$ADDRESS:8110"
sed -i 's/ports: .*/ports: ["8080"]/' compose.yaml
up
show "a chosen port" get "localhost:$(compose ps | sed -n 's/.*:\([0-9]*\)->8080.*/\1/p')"
succeeds "the earlier port" get localhost:8110
