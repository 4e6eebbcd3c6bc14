#!/usr/bin/env bash
# dockerfmt 0.5.4 formats `ENV JAVA_OPTS -Xmx1g -Dserver.port=8080`, and the program gets "-Xmx1g" and another port.
#
# In the old form of ENV, without a "=", all up to the end of the line is the value. The formatter puts a "=" in, without quotes, and then
# each word is a variable of its own: the second one is called "-Dserver.port". The image builds as before. Other
# options get an error, so it depends on the words. It also takes away the indentation of what `RUN cat <<EOF > app.yaml`
# writes. Change such lines to `ENV NAME="..."` and COPY before you format.
#
# Seen: the line after `dockerfmt --write`, and the variables before and after, as dockerfile-parse 2.0.1 reads them. Needs npm.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
npm install --silent --no-audit --no-fund @reteps/dockerfmt@0.5.4 >/dev/null 2>&1
python3 -m venv venv
venv/bin/pip install -q dockerfile-parse==2.0.1 2>/dev/null
cat > Dockerfile <<'DOCKERFILE'
FROM debian:12
ENV JAVA_OPTS -Xmx1g -Dserver.port=8080
DOCKERFILE
variables() { venv/bin/python -c 'import dockerfile_parse; print(dict(dockerfile_parse.DockerfileParser("Dockerfile").envs))'; }
seen=$(
    variables
    node_modules/.bin/dockerfmt --write Dockerfile
    grep ENV Dockerfile
    variables
)
echo "$seen"
[[ $seen == "{'JAVA_OPTS': '-Xmx1g -Dserver.port=8080'}
ENV JAVA_OPTS=-Xmx1g -Dserver.port=8080
{'JAVA_OPTS': '-Xmx1g', '-Dserver.port': '8080'}" ]]
