# Sequences of builds. Each step writes `files` (null deletes one), and builds with the arguments `build` and the `tags`.
# A file /random* shows whether a step came from the cache.
# `reported` has the messages that skiff prints instead of giving Docker's result, with a buildah `before` that version.
# With `paths`, only these may differ.

two-services:
  steps:
  - files:
      api/main.txt: api
      worker/main.txt: worker
      Dockerfile: |
        FROM skiff.local/toolbox
        RUN --mount=target=/src cp /src/main.txt /app && cat /proc/sys/kernel/random/uuid > /random
    build: -f Dockerfile api
  - build: -f Dockerfile worker
  - build: -f Dockerfile api

mounted-file:
  steps:
  - files:
      requirements.txt: one
      Dockerfile: |
        FROM skiff.local/toolbox
        ENV FILE=requirements.txt
        RUN --mount=type=bind,source=$FILE,target=/r cp /r /installed && cat /proc/sys/kernel/random/uuid > /random
  - files: {unrelated: x}
  - files: {requirements.txt: two}
  - files: {requirements.txt: null}

mounted-stage:
  steps:
  - files:
      code: one
      Dockerfile: |
        FROM scratch AS Sources
        COPY code /wheels/
        FROM scratch AS wheels
        COPY --from=sources /wheels /wheels
        FROM skiff.local/toolbox
        RUN --mount=type=bind,from=wheels,source=/wheels,target=/w cp /w/code /app && cat /proc/sys/kernel/random/uuid > /random
  - {files: {code: two}, build: --target wheels .}
  - {}
  - files: {code: one}

mounted-image:
  steps:
  - files:
      library/code: one
      library/Dockerfile: "FROM scratch\nCOPY code /"
      Dockerfile: |
        FROM skiff.local/toolbox
        RUN --mount=type=bind,from=skiff.local/library,target=/m cp /m/code /app
    build: library
    tags: [library]
  - {}
  - {files: {library/code: two}, build: library, tags: [library]}
  - {}

additional-contexts:
  steps:
  - files:
      app/.dockerignore: code
      shared/.dockerignore: "**\n!**/code"
      shared/deep/code: one
      shared/code: one
      shared/private: x
      app/Dockerfile: |
        FROM base
        RUN --mount=from=shared,target=/m cp -r /m /mounted
        COPY --from=shared . /copied
    build: &contexts --build-context shared=shared --build-context=base=docker-image://skiff.local/toolbox app
  - {files: {shared/code: two}, build: *contexts}

writable-mount:
  steps:
  - files:
      main.txt: original
      Dockerfile: |
        FROM skiff.local/toolbox
        RUN --mount=type=bind,target=/src,rw echo changed > /src/main.txt && touch /src/new.txt
        RUN --mount=type=bind,target=/src,rw cp /src/main.txt /seen && rm /src/main.txt
        COPY *.txt /app/

writable-mount-of-a-stage:
  reported: {before: [1, 39], messages: ["line 4: an `rw` mount of a stage or image"]}
  steps:
  - files:
      Dockerfile: |
        FROM skiff.local/toolbox AS first
        RUN echo original > /file
        FROM skiff.local/toolbox
        RUN --mount=from=first,target=/m,rw echo changed > /m/file
        COPY --from=first /file /

changed-argument:
  steps:
  - {files: {Dockerfile: "FROM skiff.local/toolbox\nARG V\nENV V=$V"}, build: --build-arg V=1 .}
  - {build: --build-arg V=2 ., tags: [first, "second:2"]}

arguments-in-each-instruction:
  steps:
  - files:
      a: a
      Dockerfile: |
        ARG GLOBAL=1
        FROM skiff.local/toolbox
        RUN cat /proc/sys/kernel/random/uuid > /random
        ARG GLOBAL
        ARG PORT=80 OWNER=1 PLACE=a
        ARG DERIVED=v$GLOBAL
        LABEL version="$DERIVED"
        EXPOSE $PORT
        WORKDIR /$PLACE
        COPY --chown=$OWNER a ./
        USER $OWNER
  - build: --build-arg GLOBAL=2 .
  - build: --build-arg PORT=81 .
  - build: --build-arg PLACE=b .
  - build: --build-arg OWNER=2 .

argument-scopes:
  steps:
  - files:
      Dockerfile: |
        ARG NAME=toolbox
        ARG IMAGE=skiff.local/${NAME}
        ARG HIDDEN=global
        FROM $IMAGE AS base
        ARG V=1
        ARG TEXT="a \"b\" \$c 'd'"
        FROM base
        ARG TARGETOS
        ARG BOTH=argument
        ENV BOTH=environment LATER=environment
        ARG LATER=argument
        ARG AGAIN=1
        ARG AGAIN=2
        RUN echo "$V|$TEXT|$HIDDEN|$TARGETOS|$BOTH|$AGAIN" > /values
        ENV COPIED=$V
  - build: --build-arg V=2 --build-arg BOTH=flag --build-arg HIDDEN=flag .

argument-after-environment:
  steps:
  - files:
      Dockerfile: |
        FROM skiff.local/toolbox
        ENV V=environment
        ARG V=argument
        RUN echo $V > /value
        LABEL value=$V

variables:
  steps:
  - files:
      a b: spaces
      Dockerfile: |
        from skiff.local/toolbox
        ENV OLD some "quoted" words
        ENV A=1 EMPTY= \
        # a comment

            FILE="a b"
        ENV A=2 B=$A C=${EMPTY:-${A}x} D=${A:+yes} E='$A' F=\$A G=a\ b
        WORKDIR /one
        WORKDIR $C
        COPY ["$FILE", "./"]
        RUN echo $((1<<2)) "<<NOT" > shifted

variable-modifiers:
  steps:
  - files:
      Dockerfile: |
        FROM skiff.local/toolbox
        ARG V=v1.2.3 EMPTY=
        ENV A=${V#v} B=${V%.*} C=${V%%.*} D=${V##*.} E=${V/./-} F=${V//./-} G=${EMPTY-x} H=${UNSET-x} I=${EMPTY+x}
  - files: {Dockerfile: "FROM skiff.local/toolbox\nARG V\nENV V=${V:?is required}"}

escape-directive:
  steps:
  - files:
      a: a
      Dockerfile: "\uFEFF# escape=`\r\nFROM skiff.local/toolbox\r\nENV P=c:\\dir\r\nCOPY a `\r\n  /b\r\nRUN echo 1 `\r\n 2 > /c\r\n"

allow-list:
  steps:
  - files:
      .dockerignore: "**\n!**/*.go\n**/*_test.go\n!go.mod"
      go.mod: x
      cmd/main.go: x
      cmd/main_test.go: x
      docs/readme: x
      Dockerfile: |
        FROM skiff.local/toolbox
        COPY . .npmr[c] /copied/
        RUN --mount=type=bind,target=/src cp -r /src /mounted

ignore-patterns:
  steps:
  - files:
      .dockerignore: "# comment\n  /root-only  \n*/temp*\ntemp?\n*.md\n! README*.md\nREADME-secret.md\n./build/\n!build/keep/x\nlogs/**\n**.bak\n[a-c].txt\n[^x].log\n\\[id\\]\nUpper\n."
      Dockerfile: "FROM scratch\nCOPY . /"
      <<: {root-only: x, d/root-only: x, d/temporary/x: x, d/e/temp: x, tempa: x, a.md: x, d/a.md: x, README.md: x,
           README-secret.md: x, build/x: x, build/keep/x: x, build/keep/y: x, logs/a/b: x, d/a.bak: x, b.txt: x, d.txt: x,
           x.log: x, y.log: x, "[id]": x, upper: x, "# comment": x}
  - files: {Dockerfile: "FROM scratch\nCOPY a.md /"}
  - files: {Dockerfile.dockerignore: d}

optional-files:
  steps:
  - files:
      package.json: x
      Dockerfile: |
        FROM skiff.local/toolbox
        COPY .npmr[c] /x/
        COPY package.json yarn.lock* /y/
  - files: {.npmrc: x, yarn.lock: x}
  - files: {package.json: null}

links:
  steps:
  - files:
      versions/1/code: one
      other/file: x
      current: {link: versions/1}
      absolute: {link: /other/file}
      tree/dangling: {link: ../nothing}
      Dockerfile: |
        FROM skiff.local/toolbox
        RUN --mount=source=current,target=/m cp /m/code /mounted
        COPY current/code absolute /files/
        COPY ../tree /tree
  - files: {versions/1/code: two}

brackets:
  reported: {before: [1, 39], messages: [matched nothing]}
  steps:
  - files: {"arr[0].txt": x, Dockerfile: "FROM scratch\nCOPY arr[[]0].txt /"}

renamed-file:
  steps:
  - files: {src/a: x, Dockerfile: "FROM scratch\nCOPY src/* /app/"}
  - files: {src/a: null, src/b: x}

copy-link:
  steps:
  - files: {a: one, Dockerfile: "FROM skiff.local/toolbox\nWORKDIR /app\nCOPY --link --chown=1:2 a .\nRUN cp a b"}
  - files: {a: two}

volume:
  steps:
  - files:
      Dockerfile: |
        FROM skiff.local/toolbox AS base
        VOLUME /data /unused
        RUN mkdir -p /data && touch /data/x
        FROM base
        RUN chown -R 82 /data

volume-of-the-base:
  steps:
  - {files: {Dockerfile: "FROM skiff.local/toolbox\nRUN mkdir /data\nVOLUME [\"/data\"]"}, tags: [with-volume]}
  - files: {Dockerfile: "FROM skiff.local/with-volume\nRUN touch /data/x"}

settings-of-the-base:
  steps:
  - files:
      Dockerfile: |
        FROM skiff.local/toolbox
        HEALTHCHECK CMD true
        SHELL ["/bin/ash", "-c"]
        ENV FILE=$PATH.txt NAME=code
        WORKDIR /srv
        USER www
    tags: [with-settings]
  - files:
      code: x
      $route.tsx: x
      Dockerfile: |
        FROM skiff.local/with-settings
        WORKDIR app
        COPY $NAME \$route.tsx ./
        RUN echo $0 > /tmp/shell
        WORKDIR /tmp
  - files: {Dockerfile: FROM skiff.local/with-settings}

triggers:
  reported: {before: [1, 39], messages: ["line 1: a base image whose ONBUILD RUN has a mount"]}
  steps:
  - files:
      code: one
      other: x
      Dockerfile: |
        FROM skiff.local/toolbox
        ONBUILD COPY other /
        ONBUILD RUN --mount=type=bind,source=code,target=/tmp/code cp /tmp/code /app
    tags: [with-triggers]
  - files: {Dockerfile: "FROM skiff.local/with-triggers\nCMD true"}
  - files: {code: two}

no-cache:
  reported: {before: [1, 39], messages: [removes mount targets, lacks security fixes], paths: [/tmp]}
  steps:
  - files:
      Dockerfile: |
        FROM skiff.local/toolbox
        RUN cat /proc/sys/kernel/random/uuid > /random-packages
        RUN --mount=type=cache,target=/tmp echo run >> /tmp/runs && cp /tmp/runs /
  - build: --no-cache .
  - {}

labels-and-targets:
  steps:
  - files:
      Dockerfile: |
        FROM skiff.local/missing AS unused
        COPY missing /
        FROM skiff.local/toolbox AS development
        ENTRYPOINT ["sh"]
        FROM skiff.local/toolbox
        COPY --from=1 /www /copy
        STOPSIGNAL SIGINT
        SHELL ["/bin/ash", "-c"]
        HEALTHCHECK --interval=5s --retries=2 CMD true
        CMD echo $HOME
    build: --label a=1 .
  - build: --label a=2 .
  - {}
  - build: --target development .
  - build: --target nothing .

secret-and-cache:
  reported: {before: [1, 41], messages: [leaves their parents], paths: [/run/secrets]}
  steps:
  - files:
      token: one
      Dockerfile: |
        FROM skiff.local/toolbox
        WORKDIR /app
        RUN --mount=type=cache,target=.cache,id=example,sharing=locked --mount=type=secret,id=token cp /run/secrets/token .cache
        RUN --mount=type=cache,target=/cache,id=example --mount=type=tmpfs,target=/scratch cat /cache/token > seen
    build: --secret id=token,src=token .

newer-syntax:
  reported:
    before: [1, 35]
    messages: ["line 3: a here-document", "line 7: a here-document", "line 13: HEALTHCHECK --start-interval", conda-forge]
  steps:
  - files:
      Dockerfile: |
        FROM skiff.local/toolbox
        ARG V=1
        COPY <<EOF /expanded
        # $V
        FROM is not an instruction here
        EOF
        RUN <<-"ONE" cat > /one && <<TWO cat > /two
        	$V
        	ONE
        $V
        TWO

        HEALTHCHECK --start-period=9s --start-interval=1s CMD true
  - build: --build-arg V=2 .
  - files: {Dockerfile: "FROM skiff.local/toolbox\nRUN <<EOF\necho 1 > /a\nEOF\nRUN <<EOF\n#!/bin/ash\necho 1 > /b\nEOF"}
  - files: {Dockerfile: "FROM skiff.local/toolbox\nRUN <<EOF\necho 2 > /a\nEOF"}

# Projects in the shape that these tools generate. Scripts in the base images stand in for pip, uv and go.

docker-init:
  reported: {before: [1, 41], messages: [leaves their parents], paths: [/root/.cache]}
  steps:
  - files:
      base/python: "#!/bin/sh\ncp $5 /installed && touch /root/.cache/pip/x && cat /proc/sys/kernel/random/uuid > /random"
      base/Dockerfile: "FROM skiff.local/toolbox\nCOPY python /bin/"
    build: base
    tags: ["python:3.12-slim"]
  - files:
      .dockerignore: "**/__pycache__\n**/.env\n**/Dockerfile*\n**/compose.y*ml\nbase"
      <<: {.env: x, compose.yaml: x, app.py: one, lib/__pycache__/x: x, requirements.txt: flask==1}
      Dockerfile: |
        ARG PYTHON_VERSION=3.12
        FROM skiff.local/python:${PYTHON_VERSION}-slim as base
        ENV PYTHONUNBUFFERED=1
        WORKDIR /app
        ARG UID=10001
        RUN echo "appuser:x:${UID}:${UID}::/nonexistent:/bin/false" >> /etc/passwd
        RUN --mount=type=cache,target=/root/.cache/pip \
            --mount=type=bind,source=requirements.txt,target=requirements.txt \
            python -m pip install -r requirements.txt
        USER appuser
        COPY . .
        EXPOSE 8000
        CMD gunicorn 'app:app' --bind=0.0.0.0:8000
  - files: {app.py: two}
  - files: {requirements.txt: flask==2}

uv:
  reported: {before: [1, 41], messages: [leaves their parents], paths: [/root/.cache]}
  steps:
  - files:
      base/uv: "#!/bin/sh\nmkdir -p .venv && cat uv.lock pyproject.toml > .venv/installed$# && cat /proc/sys/kernel/random/uuid > /random$#"
      base/Dockerfile: "FROM scratch\nCOPY uv /"
    build: base
    tags: [uv-binary]
  - files:
      .dockerignore: ".venv\nbase"
      <<: {.venv/local: x, uv.lock: one, pyproject.toml: project, src/main.py: one}
      Dockerfile: |
        FROM skiff.local/toolbox
        COPY --from=skiff.local/uv-binary:latest /uv /bin/
        WORKDIR /app
        ENV UV_COMPILE_BYTECODE=1 UV_LINK_MODE=copy
        RUN --mount=type=cache,target=/root/.cache/uv \
            --mount=type=bind,source=uv.lock,target=uv.lock \
            --mount=type=bind,source=pyproject.toml,target=pyproject.toml \
            uv sync --locked --no-install-project
        COPY . /app
        RUN --mount=type=cache,target=/root/.cache/uv uv sync --locked
        ENV PATH="/app/.venv/bin:$PATH"
        ENTRYPOINT []
        CMD ["python", "src/main.py"]
  - files: {src/main.py: two}
  - files: {uv.lock: two}

kubebuilder:
  steps:
  - files:
      base/go: "#!/bin/sh\n[ $1 = mod ] || { echo $GOOS ${GOARCH:+arch}; cat $5; find . -name '*.go' | sort | xargs cat; } > $4"
      base/Dockerfile: "FROM skiff.local/toolbox\nCOPY go /bin/\nWORKDIR /go"
    build: base
    tags: [golang]
  - files:
      .dockerignore: "**\n!**/*.go\n**/*_test.go\n!go.mod\n!go.sum"
      <<: {go.mod: x, go.sum: x, cmd/main.go: "main ", api/v1/types.go: "types ", internal/controller/a_test.go: test,
           internal/controller/a.go: one}
      Dockerfile: |
        FROM --platform=$BUILDPLATFORM skiff.local/golang AS builder
        ARG TARGETOS
        ARG TARGETARCH
        WORKDIR /workspace
        COPY go.mod go.mod
        COPY go.sum go.sum
        RUN go mod download
        COPY . .
        RUN CGO_ENABLED=0 GOOS=${TARGETOS:-linux} GOARCH=${TARGETARCH} go build -a -o manager cmd/main.go
        FROM scratch
        WORKDIR /
        COPY --from=builder /workspace/manager .
        USER 65532:65532
        ENTRYPOINT ["/manager"]
  - files: {internal/controller/a.go: two}

unprivileged-application:
  steps:
  - files:
      src/lib/util: one
      start.sh: "#!/bin/sh\n"
      Dockerfile: |
        FROM skiff.local/toolbox
        ARG UID=1000
        RUN echo "app:x:$UID:2000::/home/app:/bin/sh" >> /etc/passwd && echo app:x:2000: >> /etc/group
        USER app
        WORKDIR /home/app/project
        COPY --chown=app src /srv/new/src
        COPY --chown=$UID:app --chmod=750 start.sh /opt/bin/
        COPY src/lib lib
        RUN echo $HOME $(id -u) $(id -G) $(umask) > /tmp/who
  - build: --build-arg UID=1001 .

dependencies-first:
  steps:
  - files:
      package.json: one
      src/a: one
      src/old: one
      .dockerignore: "Dockerfile\n.dockerignore\n**/*.log\n"
      Dockerfile: |
        FROM skiff.local/toolbox
        WORKDIR /app
        COPY package*.json yarn.lock* .npmrc* ./
        RUN cat /proc/sys/kernel/random/uuid > /random-install
        COPY . .
        RUN cat /proc/sys/kernel/random/uuid > /random-compile
  - files: {src/debug.log: x}
  - files: {src/old: null}
  - files: {yarn.lock: one}

release-stamp:
  steps:
  - files:
      Dockerfile: |
        ARG MODE=dev
        FROM skiff.local/toolbox AS base
        ARG VERSION=v0.0
        ENV APP_VERSION=${VERSION#v} FLAGS="-Da=\"b c\" ${VERSION:+-Dstamped}" PATH=/app/bin:$PATH
        FROM base AS app-dev
        ENV DEBUG 1 2
        FROM base AS app-prod
        RUN echo "$VERSION" > /version
        FROM app-$MODE
        ARG PORT=80 TARGETOS
        LABEL version="$APP_VERSION" os=$TARGETOS
        EXPOSE $PORT 9000-9001/udp
  - build: --build-arg MODE=prod --build-arg VERSION=v1.2 --build-arg PORT=81 .
  - build: --build-arg MODE=prod --build-arg VERSION=v1.3 .

compiled-artifacts:
  steps:
  - files:
      main: one
      Dockerfile: |
        FROM skiff.local/toolbox AS build
        WORKDIR /out
        COPY main .
        RUN mkdir -p lib/empty && mv main lib/app.1 && ln -s app.1 lib/app && ln lib/app.1 lib/hard && chown -R 7:8 lib && chmod 700 lib
        FROM build AS tests
        RUN false
        FROM scratch
        COPY --from=build /out/lib /lib
        COPY --from=build /out/lib/app /app
        COPY --from=0 out/* /flat/
        ENTRYPOINT ["/app"]
  - files: {main: two}
  - build: --target tests .

windows-checkout:
  steps:
  - files:
      My Files/read me.txt: one
      pages/[id].js: one
      local.env: x
      .dockerignore: "*.env\r\nDockerfile\r\n"
      Dockerfile: "\uFEFFfrom skiff.local/toolbox\r\nENV A=1 \\\r\n  # a comment\r\n  B=2\r\nRUN echo $A \\ \r\n\r\n  $B > /values\r\n\
        COPY [\"My Files\", \"/my files/\"]\r\nCOPY . /app\r\nCMD [\"web\"]\r\n"
  - files: {"pages/[id].js": two}

replaced-directory:
  steps:
  - files:
      dist/new.html: one
      Dockerfile: |
        FROM skiff.local/toolbox
        RUN mkdir -p /releases/1 /site/old /logs && touch /site/old/page && ln -s releases/1 /current && chown www /site
        RUN rm -r /www /logs && mkdir /www && mv /site/old /site/moved && ln -s /tmp /logs
        COPY dist /www
        COPY dist /current
        COPY dist/ /site/
        WORKDIR /current
        WORKDIR ../work
        RUN pwd > /where
  - files: {dist/new.html: null, dist/newer.html: one}

start-command:
  steps:
  - files:
      Dockerfile: |
        FROM skiff.local/toolbox AS base
        SHELL ["/bin/sh", "-eo", "pipefail", "-c"]
        CMD serve --port "$PORT"
        ENTRYPOINT ["/entry.sh"]
        HEALTHCHECK --interval=5s --retries=2 CMD wget -q "localhost:$PORT" || exit 1
        FROM base AS broken
        RUN false | cat
        FROM base AS worker
        HEALTHCHECK NONE
        ENTRYPOINT exec work 'a b'
        FROM base AS debug
        ENTRYPOINT []
        CMD ['sh']
    build: --target base .
  - build: --target broken .
  - build: --target worker .
  - build: --target debug .

monorepo:
  reported: {before: [1, 41], messages: [leaves their parents], paths: [/root/.cache]}
  steps:
  - files:
      shared/lib: one
      api/main: one
      api/tests/case: one
      web/main: one
      .dockerignore: "api\n"
      api/Dockerfile.dockerignore: "*\n!api/main\n!shared\n"
      api/Dockerfile: |
        FROM skiff.local/toolbox
        ARG SERVICE=api
        COPY . /repo
        COPY shared ${SERVICE} /merged/
        ADD ../shared/lib /lib-copy
        RUN --mount=type=tmpfs,target=/build --mount=type=cache,target=/root/.cache/tool cp /merged/lib /build && cp /build/lib /built
    build: -f api/Dockerfile .
  - files: {shared/lib: two}
    build: -f api/Dockerfile .
  - build: -f api/Dockerfile --build-arg SERVICE=web .
