# The host's network, and a second host at 10.89.80.2.
unshare --net ../busybox httpd -f -p 8139 >&2 3>&- &
neighbour=$!
../busybox httpd -f -p 8131 >&2 3>&- &
BACKGROUND="$neighbour $!"
../busybox httpd -f -p 127.0.0.1:8133 >&2 3>&- &
BACKGROUND="$BACKGROUND $!"
echo outside > index.html
await 'get 127.0.0.1:8133 && sleep 1'
outside() { nsenter --target=$neighbour --net "$@"; }
ip="../busybox ip"
$ip link add lan type veth
$ip link set veth0 netns $neighbour
$ip address add 10.89.80.1/24 dev lan
$ip link set lan up
outside sh -c "$ip address add 10.89.80.2/24 dev veth0; $ip link set veth0 up; $ip route add default via 10.89.80.1"
await 'get 10.89.80.2:8139'
printf '#!/bin/sh\necho; echo $REMOTE_ADDR\n' > client
chmod +x client
cat > compose.yaml <<'END'
services:
  web:
    image: skiff.local/toolbox
    command: web 0.0.0.0:8080
    ports: ["8130:8080"]
    extra_hosts: ["host.docker.internal:host-gateway"]
    volumes: ["./client:/www/cgi-bin/client"]
  direct: {image: skiff.local/toolbox, command: web 8132, network_mode: host}
  db: {image: skiff.local/toolbox, networks: [back]}
networks: {back: {internal: true}}
END
up
show "the client's address" outside timeout 5 ../busybox wget -qO- "$ADDRESS:8130/cgi-bin/client"
show "host-gateway" inside web 'wget -T 3 -qO- host.docker.internal:8131'
succeeds "the host's loopback from a container" inside web 'wget -T 3 -qO- host.docker.internal:8133'
show "the host's network" get localhost:8132
show "its loopback" inside direct 'wget -T 3 -qO- 127.0.0.1:8133'
for service in web db; do succeeds "$service reaches other hosts" inside $service 'wget -T 3 -qO- 10.89.80.2:8139'; done
