# User names and the HEALTHCHECK of an image, secrets from .env, and unusual labels.
cat > Dockerfile <<'END'
FROM skiff.local/toolbox
RUN echo postgres:x:70:71::/tmp:/bin/sh >> /etc/passwd && printf 'postgres:x:71:\ncerts:x:72:postgres\n' >> /etc/group
HEALTHCHECK --interval=1s --retries=60 CMD test -e /tmp/ready
END
printf 'PASSWORD="two\nlines=$$"\n' > .env
cat > compose.yaml <<'END'
services:
  db:
    build: .
    user: postgres
    command: [sh, -c, "sleep 6; httpd -p 8080 -h /www; touch /tmp/ready; exec web 8081"]
    secrets: [password]
    labels: ["traefik.http.routers.a.tls.domains[0].main=example.org"]
  worker:
    build: .
    user: nobody:www
    group_add: [certs]
    command: [sh, -c, "wget -qO /tmp/first db:8080; exec web"]
    depends_on: {db: {condition: service_healthy}}
secrets: {password: {environment: PASSWORD}}
END
up
show db inside db 'id -u; id -G; echo $HOME; cat /run/secrets/password'
show worker inside worker 'id -u; id -G; cat /tmp/first'
sed -i s/nobody:www/missing/ compose.yaml
up
