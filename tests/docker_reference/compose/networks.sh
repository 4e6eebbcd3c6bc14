# Names, separate networks and internal ones.
echo 'resolver 127.0.0.11;' > nginx.conf
cat > compose.yaml <<'END'
services:
  proxy: {image: skiff.local/toolbox, volumes: ["./nginx.conf:/nginx.conf:ro"]}
  app: {image: skiff.local/toolbox, networks: [default, back]}
  db: {image: skiff.local/toolbox, networks: [back], ports: ["8120:8080"]}
networks: {back: {internal: true}}
END
up
for pair in proxy/app proxy/networks-app-1 proxy/db app/db db/app db/proxy; do
  succeeds "$pair" inside "${pair%/*}" "wget -T 3 -qO- ${pair#*/}:8080"
done
show "from a one-off container" compose run --rm -T app wget -T 9 -qO- db:8080
succeeds "an internal service's port" get localhost:8120
or_reported "Docker's resolver" "nginx.conf uses 127.0.0.11" inside proxy 'timeout 3 nslookup -type=a app. 127.0.0.11'
