# A node of a skiff cluster in a container: containerd, runc and skiff's wheel. Without arguments it is a whole cluster.
# BASE may carry the packages already (deploy/images/build.sh makes such a base with debootstrap where nothing can be
# pulled); what is there is not installed again.
ARG BASE=debian:bookworm-slim
FROM ${BASE}

RUN set -e; missing=""; \
    for package in apparmor busybox-static ca-certificates containerd containernetworking-plugins etcd-server haproxy \
        iproute2 iptables mount nano nftables openssl procps python3 python3-venv rclone restic rsync runc wireguard-go wireguard-tools zstd; do \
      dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q "ok installed" || missing="$missing $package"; \
    done; \
    if [ -n "$missing" ]; then \
      apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends $missing && \
      rm -rf /var/lib/apt/lists/* /var/log/* /var/cache/*; \
    fi

# build/node has skiff's wheel. Libraries that are in build/wheels are used as they are; without them pip asks its index.
# Bytecode has no timestamps, so that the image is reproducible.
COPY requirements/runtime.txt build/node build/wheel[s] /tmp/wheels/
RUN set -e; cd /tmp/wheels; python3 -m venv /opt/skiff; \
    offline=""; [ "$(ls *.whl | wc -l)" -eq 1 ] || offline="--no-index --find-links=."; \
    pip="/opt/skiff/bin/pip install -q --no-cache-dir --no-compile --disable-pip-version-check --no-deps"; \
    $pip --require-hashes $offline -r runtime.txt; $pip skiff_cluster-*.whl; \
    find /usr/lib/python3* -name __pycache__ -prune -exec rm -r {} +; \
    python3 -m compileall -qf --invalidation-mode unchecked-hash /opt/skiff/lib /usr/lib/python3* || true; \
    rm -rf /tmp/wheels

COPY deploy/images/node/start deploy/images/node/skiff /usr/local/bin/
# The lessons use `kubectl`, nano and openssl.
RUN ln -s skiff /usr/local/bin/skiffctl && ln -s /opt/skiff/bin/skiffctl /usr/bin/kubectl

# Where `docker run -p 6443:6443` makes the API reachable; `skiff kubeconfig` and `skiff dashboard` name it.
ENV SKIFF_SERVER=https://127.0.0.1:6443 KUBECONFIG=/var/lib/skiff/kubeconfig/admin.conf
VOLUME /var/lib/skiff
EXPOSE 6443 80 443
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/start"]
CMD ["control-plane"]
