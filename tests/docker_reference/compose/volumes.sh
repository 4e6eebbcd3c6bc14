# The lifetime of each kind of storage: up, crash, edit, restart, down, up.
cat > Dockerfile <<'END'
FROM skiff.local/toolbox
RUN mkdir /modules && echo v1 > /modules/version
RUN mkdir -p /srv/pg && echo seed > /srv/pg/seed && chown www /srv/pg && ln -s /srv /var/link
VOLUME /data
END
cat > compose.yaml <<'END'
services:
  db:
    build: .
    command: [sh, -c, "until rm /tmp/crash 2> /dev/null; do sleep 0.2; done; exit 1"]
    environment: {EDIT: first}
    restart: unless-stopped
    stop_grace_period: 1s
    volumes: ["db-data:/named", /modules, "linked:/var/link/pg"]
    tmpfs: [/pids]
volumes: {db-data: {}, linked: {}}
END
write() { inside db 'for name in data named modules pids root; do echo $name > /$name/file; done'; }
files='cat /data/file /named/file /modules/file /pids/file /modules/version'
up
show "behind a symlink" inside db 'cat /srv/pg/seed; stat -c %U /srv/pg'
write
inside db 'touch /tmp/crash'
await 'inside db "test ! -e /pids/file"'
show "after a crash" inside db "$files"
or_reported "the writable layer stays" "discards the files outside volumes" inside db 'cat /root/file'
show "in a one-off container" compose run --rm -T db sh -c "$files"
step stop
show running running
sed -i s/first/second/ compose.yaml
sed -i s/v1/v2/ Dockerfile
up
show "after an edit" inside db "$files"
step restart
show "after a restart" inside db "$files"
step down
up
show "after down" inside db "$files"
write
up --renew-anon-volumes --force-recreate
show "after renewal" inside db "$files"
delete_volumes
up
show "after down --volumes" inside db "$files"
