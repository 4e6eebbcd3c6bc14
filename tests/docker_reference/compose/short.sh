# The selection for CI. Its file has the form that `docker-compose config` prints.
printf 'FROM skiff.local/toolbox\nVOLUME /data\n' > Dockerfile
$ENGINE image build -t skiff.local/short . >&2
cat > compose.yaml <<END
{"name": "short", "services": {
  "migrate": {
    "image": "skiff.local/toolbox", "restart": "no", "command": ["sh", "-c", "echo ran >> /project/runs"],
    "volumes": [{"type": "bind", "source": "$PWD", "target": "/project"}]
  },
  "db": {
    "image": "skiff.local/short", "environment": {"VERSION": "first"},
    "command": ["sh", "-c", "env | grep ^VERSION >> /data/starts; cp /data/starts /www; exec web"],
    "ports": [{"target": 8080, "published": "8150"}]
  }
}}
END
up
await 'get localhost:8150/starts && test -e runs && sleep 1'
sed -i s/first/second/ compose.yaml
up
await 'get localhost:8150/starts && test "$(wc -l < runs)" -gt 1'
show "the image's volume after an edit" get localhost:8150/starts
show "migrations" cat runs
