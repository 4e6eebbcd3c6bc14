# The commands of the project; `make help` lists them. Every target works from a fresh clone on Debian or Ubuntu.
SHELL := /bin/bash
PY    := .venv/bin/python
PYTEST = $(PY) -m pytest $(if $(REPORTS),--junitxml=$(REPORTS)/$@.xml -m 'not long')
SEED ?=
LAB ?= workers
RELEASE ?= trixie
ARCH ?= amd64
ACCEL ?= tcg
ROOT := $(shell id -u)
HOSTS ?= containers
BINDIR ?= $(if $(filter 0,$(ROOT)),/usr/local/bin,$(HOME)/.local/bin)
# The publisher, which `make release` writes into the documentation. CI sets it.
REPOSITORY ?= OWNER/skiff
ADDRESS ?= https://github.com/$(REPOSITORY)
IMAGE ?= ghcr.io/$(shell echo $(REPOSITORY) | tr A-Z a-z)
PLATFORMS ?= amd64 arm64
VERSION ?= $(shell sed -n 's/^version = "\(.*\)"/\1/p' pyproject.toml)
LAB_HOSTS = $(or $(if $(filter namespaces,$(HOSTS)),$(PY) -m tools.lab),$(if $(filter containers,$(HOSTS)),bash tools/lab/compose.sh),\
	$(error HOSTS=$(HOSTS): say containers or namespaces))
export WORKERS LAB_NET

PACKAGES := component_base apimachinery kinds kubeclient serving etcd_raft apiserver scheduler controller_manager kubelet cri_shim \
	kube_proxy cluster_dns simcluster skiff

.PHONY: help setup up down test check test-unit test-integration test-browser test-kubectls test-e2e test-fresh fuzz hostile odd sim sim-long chaos chaos-node chaos-lab bench-controllers bench-cores bench-creates bench-idle bench-large bench-pods bench-proxy bench-sched bench-store compare lab-up lab-stop lab-shell lab-down test-lab test-autoscaling test-boot gateway-conformance test-csi test-dashboard test-docker test-upgrade test-container tutorial release release-packages release-images release-artifacts publish-image next check-workflows compatibility compiled critest kubernetes proto dashboard-libraries dev test-lessons test-first-pod test-envtest test-wheel test-wheel-cluster docs clean

HELP_COMMON := up down dev setup test check test-unit docs clean help
HELP_REST = $(filter-out $(HELP_COMMON),$(sort $(shell sed -nE 's/^([a-z0-9-]+):.*/\1/p' Makefile)))
HELP_TESTS := test-% tutorial compare critest gateway-conformance
HELP_FAULTS := chaos% sim% fuzz hostile odd
HELP_RELEASE := release% publish-% next
# Prints the title $(1), then the targets $(2) with their descriptions.
help_group = echo '$(1):'; for target in $(2); do sed -n "s/^$$target:.*\#\# /  $$target\t/p" Makefile; done | expand -t 28; echo

help:                 ## list the targets
	@$(call help_group,Common,$(HELP_COMMON))
	@$(call help_group,Test suites,$(filter $(HELP_TESTS),$(HELP_REST)))
	@$(call help_group,Simulation and fault injection,$(filter $(HELP_FAULTS),$(HELP_REST)))
	@$(call help_group,Multi-node labs,$(filter lab-%,$(HELP_REST)))
	@$(call help_group,Benchmarks,$(filter bench-%,$(HELP_REST)))
	@$(call help_group,Release,$(filter $(HELP_RELEASE),$(HELP_REST)))
	@$(call help_group,Maintenance,$(filter-out $(HELP_TESTS) $(HELP_FAULTS) $(HELP_RELEASE) lab-% bench-%,$(HELP_REST)))

setup: .venv/.ready   ## .venv, Python dependencies and (as root on Debian or Ubuntu) containerd, runc, nftables, CNI plugins
	@bash deploy/setup/system-packages.sh
	@bash deploy/setup/kubectl.sh

# An upgrade of the system's Python, or a moved clone, breaks .venv without changing a file's timestamp.
BROKEN_VENV := $(shell bash deploy/setup/check-environment.sh || echo broken-venv)
.PHONY: broken-venv

.venv/.ready: $(BROKEN_VENV) requirements/build.txt requirements/runtime.txt requirements/dev.txt pyproject.toml
	@bash deploy/setup/python-environment.sh

.venv/.runtime: $(BROKEN_VENV) requirements/build.txt requirements/runtime.txt pyproject.toml
	@bash deploy/setup/python-environment.sh runtime

up:                   ## install what is missing, link the commands, and start a single-node cluster (root)
	@bash deploy/setup/system-packages.sh node & packages=$$!; \
	$(MAKE) --no-print-directory -s .venv/.runtime; made=$$?; wait $$packages && exit $$made
	@bash deploy/setup/link-commands.sh add "$(BINDIR)"
	@.venv/bin/skiff up

.PHONY: link unlink reference
link: .venv/.runtime  ## link skiff and skiffctl into BINDIR (/usr/local/bin, or ~/.local/bin without root)
	@bash deploy/setup/link-commands.sh add "$(BINDIR)"

unlink:               ## remove this clone's links from BINDIR
	@bash deploy/setup/link-commands.sh remove "$(BINDIR)"

dev: .venv/.runtime   ## run a temporary cluster with simulated nodes, without root
	@.venv/bin/skiff dev

down:                 ## stop the cluster, keep its state
	@.venv/bin/skiff down

# Suites that use one core, or often wait, run two at a time. Unit tests see the sources, later ones compiled modules.
SUITES := check test-unit sim test-integration e2e-rest e2e-first chaos-lifecycle-short test-browser
test: export REPORTS = build/test-reports
test: setup           ## the whole default suite
	@rm -f $(REPORTS)/*.xml
	@$(MAKE) --no-print-directory -j2 check test-unit
	@$(MAKE) --no-print-directory sim compiled test-integration
	@$(MAKE) --no-print-directory -j2 e2e-rest e2e-first chaos-lifecycle-short test-browser test-wheel-pinned
	@$(PY) -m tests.summary $(SUITES:%=$(REPORTS)/%.xml)

.PHONY: test-long
test-long: setup      ## the tests that `make test` leaves out for their duration (root, half an hour)
	$(PYTEST) -q -o faulthandler_timeout=0 -m long tests/integration tests/e2e tests/chaos/lifecycle

check: .venv/.ready   ## format, lint, types, import contracts, sizes
	.venv/bin/ruff format --check .
	.venv/bin/ruff check .
	.venv/bin/mypy $(PACKAGES) tests tools deploy/setup/compile_modules.py
	.venv/bin/lint-imports
	$(PY) -m pip check
	$(PYTEST) -q tests/tidy

test-unit: .venv/.ready          ## run the unit tests, without root
	$(PYTEST) -q -n 2 tests/unit tests/scripts

fuzz: .venv/.ready               ## random requests to an apiserver; SEED=n replays a run, N=n says how many (10000)
	FUZZ_SEED=$(SEED) FUZZ_N=$(or $(N),10000) $(PYTEST) -q -s -o faulthandler_timeout=0 \
		tests/integration/apiserver/test_random_requests.py

hostile: .venv/.ready            ## N (1000) hostile clients of each kind on every listener of a cluster: memory, and how long others wait (root); MIXED=1 sends all kinds together, ONLY=listener
	HOSTILE_N=$(or $(N),1000) HOSTILE_MIXED=$(MIXED) $(PYTEST) -q -s -o faulthandler_timeout=0 $(if $(ONLY),-k '$(ONLY)') \
		tests/e2e/test_listeners.py tests/integration/apiserver/test_hostile_clients.py

odd: .venv/.ready                ## create N (2000) valid but unusual objects next to an application; ON=nodes uses containers (root); SEED=n
	$(PY) -m tests.odd $(if $(N),--n $(N)) $(if $(SEED),--seed $(SEED)) $(if $(ON),--on $(ON))

sim: .venv/.ready                ## the datastore in one process on virtual time; SEED=n replays one run
	SIM_SEED=$(SEED) $(PYTEST) -q -n 2 tests/sim

sim-long: .venv/.ready           ## `sim` with many more seeds
	SIM_SEEDS=20000 $(PYTEST) -q -n 2 -o faulthandler_timeout=0 tests/sim

test-integration: .venv/.ready   ## several components together, real sockets and processes
	$(PYTEST) -q -n 2 --dist loadfile tests/integration tests/odd

test-lessons: .venv/.ready       ## each lesson of `skiffctl learn`: scene, right and wrong solutions, and what is left behind
	$(PYTEST) -q -n 2 tests/integration/learn

test-browser: .venv/.ready       ## the dashboard in Chromium
	@bash deploy/setup/system-packages.sh browser
	$(PYTEST) -q tests/browser

test-kubectls: .venv/.ready      ## every kubectl command with every kubectl of the machine (10 minutes)
	KUBECTLS=all $(PYTEST) -q -o faulthandler_timeout=0 tests/integration/apiserver/test_kubectl.py

test-e2e: .venv/.ready           ## a whole cluster with real containers (root)
	$(PYTEST) -q -o faulthandler_timeout=280 tests/e2e

# The same in two parts, each with a cluster of its own.
.PHONY: e2e-first e2e-rest
e2e-first: LEFT_OUT = --ignore-glob='*/e2e/test_[!a-h]*' --ignore=tests/e2e/software
e2e-rest: LEFT_OUT = --ignore-glob='*/e2e/test_[a-h]*'
# A kubelet removes empty cgroups of pods that it does not know.
e2e-rest: export SKIFF_E2E_FLAGS = --extra-config=kubelet.cgroup-root=skifftest
e2e-first e2e-rest: .venv/.ready
	SKIFF_E2E_NAMESPACE=skiff-$@ $(PYTEST) -q -o faulthandler_timeout=280 tests/e2e $(LEFT_OUT)

test-fresh:           ## the default suite on a newly installed Debian (root, debootstrap; RELEASE=trixie)
	@bash deploy/setup/fresh-machine.sh $(RELEASE)

test-first-pod:       ## time from a fresh Debian to the first pod (root, debootstrap; RELEASE=trixie)
	@bash deploy/setup/fresh-machine.sh $(RELEASE) "bash deploy/setup/first-pod.sh"

chaos: .venv/.ready              ## kill -9, full disks, partitions, against hosts the suite makes itself
	$(PYTEST) -q -s -o faulthandler_timeout=0 tests/chaos

chaos-node: .venv/.ready         ## kill node components during pod churn, for N seconds (300; root); SEED=n
	SKIFF_TEST_SOAK=$(or $(N),300) SEED=$(SEED) $(PYTEST) -q -s -o faulthandler_timeout=0 tests/e2e/test_soak.py

.PHONY: chaos-lifecycle chaos-lifecycle-short
chaos-lifecycle: .venv/.ready    ## N (100) random steps of up, down, power loss, backup, restore, join and more on NODES (1, then 3) control-plane nodes lose no data (root, 40 minutes); SEED=n, WORKERS=n, STEPS='down restore', SKIFF=executable
	$(PY) -m tests.chaos.lifecycle $(STEPS) $(if $(N),--steps $(N)) $(if $(SEED),--seed $(SEED)) \
		$(if $(NODES),--nodes $(NODES)) $(if $(WORKERS),--workers $(WORKERS)) $(if $(SKIFF),--skiff $(SKIFF))

chaos-lifecycle-short: .venv/.ready  ## a few fixed steps of chaos-lifecycle, as a part of `make test` (root)
	$(PYTEST) -q -o faulthandler_timeout=0 tests/chaos/lifecycle

chaos-lab: LAB = stacked
chaos-lab: .venv/.ready          ## inject faults into LAB (stacked, full, external, workers) and report downtime (root, 20 minutes); ONLY=control-plane, etcd or workers
	$(PY) -m tests.chaos $(LAB) $(ONLY)

bench-controllers: .venv/.ready   ## create, update and delete a Deployment of CONTROLLED pods (1000); SERVICES=n, UPSTREAM=directory
	$(PY) -m tools.bench controllers --pods $(or $(CONTROLLED),1000) --services $(or $(SERVICES),0) $(if $(UPSTREAM),--upstream $(UPSTREAM))

bench-%: .venv/.ready
	$(PY) -m tools.bench $* $(if $(UPSTREAM),--upstream $(UPSTREAM)) $(ARGS)

bench-api:           ## apiserver throughput for creates, gets, lists and watches (wrk); UPSTREAM=directory
bench-clients:       ## CPU per request of Python HTTP clients
bench-cluster:       ## time to the first pod, and idle usage per component (root)
bench-create-times:  ## latency of a create by layer; UPSTREAM=directory
bench-dashboard:     ## first paint and scrolling with 5000 pods (Chromium)
bench-decisions:     ## CPU per scheduling decision
bench-growth:        ## apiserver memory and latency as pods grow; ARGS=--pods=50000
bench-kubelet:       ## pod startup and deletion on a kubelet (root); UPSTREAM=directory
bench-node-hour:     ## an idle hour of the node components (root)
bench-snapshots:     ## a copy of a fixture snapshot, compared with installing 50 CRDs and 500 objects again
bench-testing:       ## startup of the pytest fixture and envtest; UPSTREAM=directory

bench-cores: .venv/.ready         ## throughput on 1 and 8 simulated cores (root); UPSTREAM=directory
	$(PY) -m tools.bench cores $(if $(UPSTREAM),--upstream $(UPSTREAM))

bench-creates: compiled           ## create throughput for pods, ConfigMaps and Secrets (4 minutes); UPSTREAM=directory or WORKERS=2
	$(PY) -m tools.bench creates $(if $(UPSTREAM),--upstream $(UPSTREAM)) $(if $(WORKERS),--workers $(WORKERS))

.PHONY: bench-node
bench-node: .venv/.ready          ## client-go lists, skiffctl, image pulls and streams, compared with peers (root, 20 minutes); ONLY=parts, UPSTREAM=directory, LIST_PODS=, KUBECTL=, BASELINE=binaries
	$(PY) -m tools.bench node $(if $(ONLY),--only $(ONLY)) $(if $(UPSTREAM),--upstream $(UPSTREAM)) \
		$(if $(LIST_PODS),--list-pods $(LIST_PODS)) $(if $(KUBECTL),--kubectl $(KUBECTL)) $(if $(BASELINE),--baseline $(BASELINE))

bench-pods: compiled              ## 15,000 pods: their creation, memory, lists, a restart of the apiserver, compared with upstream's (UPSTREAM=directory; 2 minutes)
	$(PY) -m tools.bench pods $(if $(UPSTREAM),--upstream $(UPSTREAM))

.PHONY: bench-network
bench-network: .venv/.ready       ## iperf3 between pods over VXLAN and WireGuard, compared with hand-made tunnels (root, iperf3)
	$(PY) -m tools.bench network

.PHONY: bench-dns
bench-dns: .venv/.ready           ## DNS throughput, caching and flood protection, compared with CoreDNS (COREDNS=its binary; dnsperf, 2 minutes)
	$(PY) -m tools.bench cluster_dns $(if $(COREDNS),--coredns $(COREDNS)) $(if $(UNBOUND),--unbound $(UNBOUND))

bench-proxy: .venv/.ready         ## kube-proxy's CPU per change, and Ingress throughput compared with nginx (root)
	$(PY) -m tools.bench proxy

.PHONY: bench-upload
bench-upload: .venv/.ready        ## uploads through an Ingress at 50 ms round trip, compared with Traefik (TRAEFIK=its binary)
	$(PY) -m tools.bench upload $(if $(TRAEFIK),--traefik=$(TRAEFIK))

bench-sched: .venv/.ready         ## pods bound in a second on NODES nodes (1000) compared with upstream's scheduler (UPSTREAM=directory of its binaries)
	$(PY) -m tools.bench sched --nodes $(or $(NODES),1000) --pods $(or $(SCHED_PODS),3000) $(if $(UPSTREAM),--upstream $(UPSTREAM))

bench-regression: .venv/.ready    ## create throughput, fixture start and idle memory (as root), compared with another checkout (BASELINE=directory; 8 minutes)
	$(PY) -m tools.bench regression --baseline $(BASELINE)

bench-idle: .venv/.ready          ## CPU, memory and disk writes of an idle control plane (10 minutes); UPSTREAM=directory
	$(PY) -m tools.bench idle $(if $(UPSTREAM),--upstream $(UPSTREAM))

bench-store: compiled            ## our datastore compared with etcd (Debian's, or in the directory UPSTREAM), 1 and 3 members, ratios and budgets (5 minutes)
	$(PY) -m tools.bench store $(if $(UPSTREAM),--upstream $(UPSTREAM))

bench-large: .venv/.ready         ## latency with NODES (500 1000 2000) simulated nodes and PODS pods each; FOR=seconds, PROXIES=1, QUIET=1, SLOWER=4 (root), UPSTREAM=directory
	$(PY) -m tools.bench large --nodes $(or $(NODES),500 1000 2000) $(if $(PODS),--pods-per-node $(PODS)) $(if $(SLOWER),--slower $(SLOWER)) $(if $(PROXIES),--proxies) $(if $(QUIET),--quiet) $(if $(FOR),--seconds $(FOR)) $(if $(UPSTREAM),--upstream $(UPSTREAM))

test-envtest: .venv/.ready       ## Go projects' tests in the directory SOURCES on the programs of `skiff envtest`, and on upstream's in UPSTREAM; ONLY=pattern, TURNS=n (needs Go)
	$(PY) -m tests.integration.simcluster.go_suites $(SOURCES) $(if $(UPSTREAM),--upstream $(UPSTREAM)) $(if $(ONLY),--only '$(ONLY)') $(if $(TURNS),--turns $(TURNS))

.PHONY: test-wheel-pinned test-portable
test-wheel: .venv/.ready         ## the wheel with the lowest and the newest dependencies: commands, example operator, planted mistakes (helm, five minutes)
	@bash deploy/setup/test-wheel.sh lowest newest

test-wheel-pinned: .venv/.ready  ## an operator's test from the wheel with pinned dependencies, as an ordinary user (a minute)
	@bash deploy/setup/test-wheel.sh pinned

test-portable: .venv/.ready      ## the fixture, skiff dev, skiffctl and the lessons with Linux-only features hidden, as on macOS
	PYTHONPATH=$(CURDIR)/tests/portable/without_linux $(PYTEST) -q tests/portable

.PHONY: test-hardened audit
test-hardened: .venv/.ready       ## the sample application, healing and joining nodes with --profile=hardened (root, five minutes)
	SKIFF_TEST_HARDENED=1 SKIFF_E2E_FLAGS="--profile=hardened $$SKIFF_E2E_FLAGS" $(PYTEST) -v -o faulthandler_timeout=0 \
		tests/e2e/test_hello.py::test_an_application_is_reached_by_name_address_node_port_and_gateway \
		tests/e2e/test_healing.py tests/e2e/test_profile.py

test-wheel-cluster: .venv/.ready  ## `skiff up` in a new environment with nothing but the wheel, with pods (root, two minutes)
	@bash deploy/setup/test-wheel.sh cluster

compare: .venv/.ready            ## N requests (10000) to our apiserver and to upstream's in the directory UPSTREAM; prints what differs
	$(PY) -m tools.compare $(UPSTREAM) $(if $(SEED),--seed $(SEED)) $(if $(N),--n $(N)) $(if $(ONLY),--only $(ONLY)) $(if $(EMULATE),--emulate $(EMULATE))

.PHONY: node-image test-container-cluster
node-image: .venv/.runtime  ## build the node image for `skiff cluster create`; ENGINE=docker or podman
	@bash deploy/images/build.sh $(ENGINE)

test-container-cluster: .venv/.ready node-image  ## `skiff cluster`, `skiff image` and the sample Tiltfile on ENGINE (five minutes)
	SKIFF_TEST_ENGINE=$(or $(ENGINE),docker) $(PYTEST) -v -o faulthandler_timeout=0 tests/e2e/test_container_cluster.py

lab-up: setup         ## start a multi-node lab: LAB=single, workers, stacked, external, full or etcd; WORKERS=n; HOSTS=containers or namespaces
	@$(LAB_HOSTS) up $(LAB)

lab-stop:             ## stop a lab of HOSTS=namespaces, which keeps its data; prints how to start it again
	@$(PY) -m tools.lab stop

lab-shell:            ## a shell on HOST of a lab of HOSTS=namespaces
	@$(PY) -m tools.lab shell $(HOST)

lab-down:             ## remove the lab with its data
	@$(LAB_HOSTS) down $(LAB)

test-lab: setup       ## a lab as a test: LAB=workers loses a worker, LAB=full a control-plane node; HOSTS=namespaces moves all to other addresses (2 to 8 minutes)
	HOSTS=$(HOSTS) SKIFF_TEST_LAB=$(LAB) $(PYTEST) -q -s -o faulthandler_timeout=0 tests/e2e/test_lab.py

.PHONY: test-networks
test-networks: setup  ## clusters across routers, NAT, VPNs and firewalls (root; a minute per layout); ONLY=two_nats selects layouts
	SKIFF_TEST_NETWORKS=1 $(PYTEST) -v -o faulthandler_timeout=0 tests/networks $(if $(ONLY),-k '$(subst -,_,$(ONLY))')

.PHONY: test-why
test-why: setup  ## `skiffctl why` on the broken and healthy applications in tests/e2e/why (root); ONLY=probe selects cases
	SKIFF_TEST_WHY=1 $(PYTEST) -v -o faulthandler_timeout=0 tests/e2e/test_why.py $(if $(ONLY),-k '$(ONLY)')

.PHONY: test-streams test-unreliable-storage
test-unreliable-storage: .venv/.ready  ## pods on a NAS that stops responding, and on a directory that disappears (root, two minutes)
	SKIFF_TEST_UNRELIABLE_STORAGE=1 $(PYTEST) -q -o faulthandler_timeout=0 tests/e2e/test_unreliable_storage.py

test-streams: .venv/.ready        ## checksums of 300 MB through exec, attach, cp, port-forward and proxy, with stalled readers and killed components; KUBECTL=binary (root, ten minutes)
	SKIFF_TEST_STREAMS=1 KUBECTL=$(KUBECTL) $(PYTEST) -v -o faulthandler_timeout=0 tests/e2e/test_streams.py

.PHONY: test-health
test-health: .venv/.ready         ## status, liveness probes and support bundles with hung components, a frozen disk, lost quorum and more (root, 15 minutes); ONLY=pattern
	SKIFF_TEST_HEALTH=1 $(PYTEST) -v -o faulthandler_timeout=0 tests/e2e/test_health.py $(if $(ONLY),-k '$(ONLY)')

.PHONY: test-addons
test-addons: .venv/.ready         ## standard paths, and with BINARIES=directory flannel, kube-proxy, CoreDNS and metrics-server (root, ten minutes); ONLY=pattern
	SKIFF_TEST_ADDONS=$(BINARIES) $(PYTEST) -v -rfEs -o faulthandler_timeout=0 tests/addons $(if $(ONLY),-k '$(ONLY)')

.PHONY: test-registries
test-registries: .venv/.ready     ## a table of registry behaviours on our shim and on the CRI plugin of the containerd in PATH (root, two minutes); ONLY=pattern
	unshare --net --mount $(PYTEST) -q tests/registries $(if $(ONLY),-k '$(ONLY)')
	$(if $(ONLY),,SKIFF_TEST_REGISTRIES=1 $(PYTEST) -q -o faulthandler_timeout=0 tests/e2e/test_registry_settings.py)

.PHONY: test-credentials
test-credentials: .venv/.ready    ## revocation and key rotation on three control-plane nodes and a worker (root, ten minutes)
	SKIFF_TEST_CREDENTIALS=1 $(PYTEST) -q -s -x -o faulthandler_timeout=0 tests/e2e/test_credentials.py

test-autoscaling: .venv/.ready    ## an HPA scales from one pod to five and back (root, two minutes)
	SKIFF_TEST_AUTOSCALING=1 $(PYTEST) -q -s tests/e2e/test_autoscaling.py

.PHONY: test-backup
test-backup: TOOLS ?= build/backup-tools
test-backup: .venv/.ready         ## PostgreSQL with 200 MB is backed up to S3 and restored on another host; restores with three nodes (root, five minutes). TOOLS=conda environment with postgresql and seaweedfs, else micromamba creates it
	@[ -d $(TOOLS) ] || micromamba create -y -q -p $(abspath $(TOOLS)) -c conda-forge postgresql seaweedfs
	SKIFF_TEST_BACKUP=$(abspath $(TOOLS)) $(PYTEST) -q -s -o faulthandler_timeout=0 tests/e2e/test_disaster_recovery.py $(if $(ONLY),-k '$(ONLY)')

test-csi: .venv/.ready            ## SOURCES=directory of kubernetes-csi's repositories: its sidecars and its driver on a cluster (root, five minutes)
	SKIFF_TEST_CSI=$(SOURCES) $(PYTEST) -q -o faulthandler_timeout=0 tests/e2e/test_csi_drivers.py

test-boot: setup                 ## systemd starts a cluster after a loss of power, in namespaces of its own (root, systemd, two minutes)
	@bash deploy/setup/test-boot.sh

.PHONY: test-software
test-software: .venv/.ready       ## third-party applications (root); SOURCES=directory as in docs/software.md, JOBS=2, ONLY=names
	SKIFF_TEST_SOFTWARE=$(SOURCES) $(PYTEST) -q -s -n $(or $(JOBS),2) --dist worksteal -o faulthandler_timeout=0 \
		tests/e2e/software $(if $(ONLY),-k '$(ONLY)')

test-dashboard: .venv/.ready      ## the dashboard's buttons, logs, terminal and plots on real containers (root, two minutes); PICTURES=directory
	SKIFF_TEST_DASHBOARD=1 SKIFF_PICTURES=$(PICTURES) $(PYTEST) -q tests/e2e/test_dashboard.py
	$(if $(PICTURES),SKIFF_PICTURES=$(PICTURES) $(PYTEST) -q tests/browser/test_learn.py)

# The last two releases; until there are two, a commit stands for one.
FROM ?= $(shell { git tag --list 'v*' --sort=-version:refname; echo 50889c59; } | head -n 2)
.PHONY: test-switch
test-switch: TOOLS ?= build/switch-tools
test-switch: export PATH := $(PATH):$(abspath $(or $(TOOLS),build/switch-tools))/bin
test-switch: .venv/.ready         ## three hosts follow docs/cloud-init.md, then test-import (root, 15 minutes). Needs helm and UPSTREAM=directory, else micromamba installs them in TOOLS
	@[ -n "$(UPSTREAM)" ] || [ -d $(TOOLS) ] || micromamba create -y -q -p $(abspath $(TOOLS)) -c conda-forge \
		kubernetes-server=1.34 kubernetes-node=1.34 etcd=3.4 kubernetes-helm
	SKIFF_TEST_CLOUD_INIT=1 $(PYTEST) -q -s -o faulthandler_timeout=0 tests/e2e/test_cloud_init.py \
		tests/integration/simcluster/test_manifests_directory.py
	@$(MAKE) --no-print-directory test-import UPSTREAM=$(or $(UPSTREAM),$(TOOLS)/bin)

.PHONY: test-import
test-import: .venv/.ready         ## migrate from and to upstream's control plane in the directory UPSTREAM; needs helm (root, five minutes)
	SKIFF_TEST_IMPORT=$(abspath $(or $(UPSTREAM),$(error set UPSTREAM to a directory with upstream's binaries))) $(PYTEST) -x -o faulthandler_timeout=0 tests/e2e/test_import.py

test-upgrade: .venv/.ready        ## upgrade clusters from FROM (tags, commits or directories; default: the last two releases) (root, ten minutes)
	@for earlier in $(FROM); do \
	  directory=$$earlier; [ -d "$$directory" ] || directory=build/earlier/$$earlier; \
	  [ -d "$$directory" ] || { mkdir -p "$$directory" && git archive "$$earlier" | tar -x -C "$$directory"; } || exit; \
	  [ -e "$$directory/.venv/.runtime" ] || bash "$$directory/deploy/setup/python-environment.sh" runtime || exit; \
	  SKIFF_TEST_UPGRADE=$$(realpath "$$directory") $(PYTEST) -q -s -o faulthandler_timeout=0 tests/e2e/test_upgrade.py || exit; \
	done

test-docker: .venv/.ready         ## pods on Docker instead of containerd: the shim's tests, and the hello sample (root, docker.io, five minutes)
	SKIFF_TEST_DOCKER=1 $(PYTEST) -q -o faulthandler_timeout=0 tests/e2e/test_docker.py tests/integration/cri_shim

test-container: .venv/.ready      ## the node image IMAGE as one container: kubectl, Ingress, dashboard, a worker, a stop and a start (docker, kubectl)
	SKIFF_TEST_CONTAINER=$(IMAGE) $(PYTEST) -q -s -o faulthandler_timeout=0 tests/e2e/test_container.py

# End-to-end tests that run in addition to test_vm.py.
CASES ?= test_healing.py::test_a_killed_container_is_started_again_in_its_pod \
	test_workloads.py::test_jobs_complete_fail_and_are_created_by_cron_job test_pods.py::test_pod_with_most_features \
	test_pods.py::test_pods_with_user_namespaces
.PHONY: test-vm
test-vm: .venv/.ready             ## a cluster in a Debian VM with systemd, AppArmor and cgroup v2 (root, debootstrap, qemu; an hour); ARCH=arm64, KERNEL=arm64-16k, ACCEL=kvm, CASES=tests
	@bash tests/vm/disk.sh $(RELEASE) $(ARCH) $(KERNEL)
	ACCEL=$(ACCEL) SKIFF_TEST_PATIENCE=$(if $(filter kvm,$(ACCEL)),1,10) SKIFF_TEST_VM=build/vm/$(RELEASE)-$(ARCH) \
		$(PYTEST) -q -s --durations=0 --log-cli-level=INFO -o log_cli_format='%(asctime)s %(message)s' \
		-o faulthandler_timeout=0 $(addprefix tests/e2e/,$(CASES) test_vm.py)

critest: .venv/.ready   ## validate the CRI runtimes with CRITEST=binary from cri-tools (root, 20 minutes); ONLY=shim
	@bash tests/integration/cri_shim/critest/run.sh $(CRITEST) $(if $(ONLY),--only $(ONLY))

gateway-conformance:    ## run the Gateway API conformance binary SUITE against KUBECONFIG, which needs an address pool
	@mkdir -p build
	$(SUITE) -test.run='^TestConformance$$' -gateway-class=skiff -allow-crds-mismatch -report-output=build/gateway-conformance.yaml \
		-conformance-profiles=GATEWAY-HTTP,GATEWAY-TLS,GATEWAY-GRPC $(foreach part,organization project url version contact,-$(part)=skiff) $(ARGS)
	cat build/gateway-conformance.yaml

tutorial: .venv/.ready  ## run the tutorials' commands on a fresh cluster (root, five minutes)
	SKIFF_TEST_PAGES=1 $(PYTEST) -q -o faulthandler_timeout=0 tests/e2e/test_pages.py

CLIENT_TESTS := $(addprefix tests/integration/apiserver/test_,kubectl.py clients.py async_clients.py operators.py tools.py)
compatibility: .venv/.ready      ## docs/compatibility.md from the results of tests with every kubectl of the machine and other clients
	-KUBECTLS=all $(PYTEST) -q -o faulthandler_timeout=0 --junitxml=build/results/clients.xml $(CLIENT_TESTS)
	$(PY) deploy/docs/compatibility.py build/results/clients.xml

release: release-packages release-images release-artifacts  ## build all release artifacts from the last commit into dist/ (buildah, qemu-user-static)

build/release-tools/.ready: requirements/release.txt
	python3 -m venv build/release-tools
	build/release-tools/bin/pip install -q --disable-pip-version-check --no-deps --require-hashes -r requirements/release.txt
	@touch $@

release-packages: .venv/.ready build/release-tools/.ready   ## release step: the source archive, and wheels for the Python of .venv
	@bash deploy/setup/system-packages.sh compiler
	@bash deploy/release/packages.sh $(VERSION) $(ADDRESS) $(IMAGE)

release-images: build/release-tools/.ready   ## release step: the node image for x86_64 and arm64; BASE=base image
	@BASE=$(BASE) PLATFORMS="$(PLATFORMS)" bash deploy/release/images.sh $(VERSION)

release-artifacts: build/release-tools/.ready   ## release step: licences, bill of materials, notes, checksums
	@image=$$(buildah from skiff.local/release:$(VERSION)-amd64) && \
	build/release-tools/bin/python deploy/release/artifacts.py $(VERSION) "$$(buildah mount $$image)" $(ADDRESS); made=$$?; \
	buildah rm $$image >/dev/null; exit $$made

publish-image:        ## push the images in dist/ to IMAGE, as VERSION and latest (after `buildah login`)
	@! buildah manifest exists skiff.local/release:$(VERSION) || buildah manifest rm skiff.local/release:$(VERSION)
	buildah manifest create skiff.local/release:$(VERSION) $(foreach one,$(PLATFORMS),oci-archive:dist/skiff-node-$(VERSION)-$(one).tar)
	for tag in $(VERSION) latest; do \
	  buildah manifest push --all $(PUSH) skiff.local/release:$(VERSION) docker://$(IMAGE):$$tag || exit; done

build/audit-tools/.ready: requirements/audit.txt
	python3 -m venv build/audit-tools
	build/audit-tools/bin/pip install -q --disable-pip-version-check --no-deps --require-hashes -r requirements/audit.txt
	@touch $@

audit: build/audit-tools/.ready   ## check the pinned Python and JavaScript dependencies against published advisories (network, npm)
	@failed=0; for file in requirements/*.txt; do \
	  echo "$$file"; build/audit-tools/bin/pip-audit --strict --disable-pip --require-hashes -r "$$file" || failed=1; \
	done; \
	npm audit --package-lock-only --prefix deploy/dashboard || failed=1; exit $$failed

check-workflows: build/release-tools/.ready   ## validate the GitHub and GitLab CI files
	build/release-tools/bin/check-jsonschema --builtin-schema vendor.github-workflows .github/workflows/*.yml
	build/release-tools/bin/check-jsonschema --builtin-schema vendor.gitlab-ci --data-transform gitlab-ci .gitlab-ci.yml
	if command -v actionlint; then actionlint; fi

next: .venv/.ready    ## after a release: record its commands and flags, and bump the version to VERSION
	$(PY) -m tests.tidy.test_released $(VERSION)

reference: .venv/.ready  ## regenerate the reference pages in docs/ from the code
	@$(PY) -m tools.reference

docs:                 ## the documentation as a site: build/site/index.html
	@bash deploy/docs/build.sh

compiled: .venv/.ready           ## compile the datastore's hot modules with mypyc (two minutes)
	@bash deploy/setup/system-packages.sh compiler
	@$(PY) -P deploy/setup/compile_modules.py

kubernetes: .venv/.ready  ## data about the API of VERSION (1.37) from SOURCES, a copy of k8s.io/api: tools/api_data/__init__.py; prints what is new
	$(PY) -m tools.api_data $(VERSION) $(SOURCES) $(GATES)

proto: .venv/.ready   ## regenerate skiff_pb from proto/
	$(PY) proto/generate.py

dashboard-libraries:  ## rebuild the dashboard's bundled libraries (npm)
	@bash deploy/dashboard/build.sh

clean:                ## remove build products, keep the environment
	rm -rf build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis *.egg-info
