# Profiles, named services, a second file and orphans.
cat > compose.yaml <<'END'
services:
  web: {image: skiff.local/toolbox, depends_on: [db]}
  db: {image: skiff.local/toolbox}
  other: {image: skiff.local/toolbox}
  debug: {image: skiff.local/toolbox, profiles: [debug], configs: [motd], volumes: [/notes]}
configs: {motd: {content: "welcome\n"}}
END
echo 'services: {docs: {image: skiff.local/toolbox}}' > docs.yaml
up --no-deps web
show running running
up web
show running running
up missing
step --profile debug up --detach
inside debug 'echo kept > /notes/file'
step -f docs.yaml up --detach
up
show running running
show "names across files" inside web 'wget -qO- docs:8080 debug:8080'
up --remove-orphans web
show running running
step down
show running running
up --force-recreate debug
show "the profile's files" inside debug 'cat /motd /notes/file'
