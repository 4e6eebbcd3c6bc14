#!/usr/bin/env bash
# A cluster that systemd starts: systemd runs as process 1 of namespaces of its own, on a copy-on-write view of this
# machine. Commands run in login sessions; pods have to stop gracefully at shutdown, and to return after a power loss.
# Nothing of this machine is changed. Tried on machines with cgroup v1 only.
#   ONLY     some of the scenarios at the end of this file
#   CGROUP   v1 or v2, the hierarchy that systemd gets
#   EARLIER  for `upgrade`, `repair` and `switch`: an earlier version, as earlier-version.sh sets it up
#   SKIFF    the command to test, if not this clone's
set -euo pipefail
cd "$(dirname "$0")/../.."
source=$PWD skiff=${SKIFF:-$PWD/.venv/bin/skiff} ctl=$PWD/.venv/bin/skiffctl
cgroup=${CGROUP:-v1} earlier=${EARLIER:+$(realpath "$EARLIER")}

if [[ $(id -u) -ne 0 || ! -x /lib/systemd/systemd ]]; then
  echo "test-boot: run it as root, with systemd installed" >&2
  exit 1
fi
# Containers that others start meanwhile would copy the mounts, and keep them from ending.
[[ ${1:-} == apart ]] || exec unshare --mount bash tests/installation/boot.sh apart
machine=$(mktemp -d /var/lib/skiff-boot.XXXXXX) name=skiff-boot-$$ pid=
mkdir "$machine"/{changes,work,root,state,log,groups}

say() { printf '%4s s  %s\n' "$SECONDS" "$1"; }
fail() { say "FAILED: $1"; tail -n 20 "$machine/console" >&2; exit 1; }
inside() { nsenter -t "$pid" -a "$@"; }
control_groups() { ls -d /sys/fs/cgroup/*/ "$machine"/groups/*/ 2>/dev/null; }
within() { # SECONDS WHAT COMMAND…
  local count=$(($1 * ${SKIFF_TEST_TIMEOUT_FACTOR:-1})) what=$2
  shift 2
  until "$@" >/dev/null 2>&1; do
    ((count-- > 0)) || fail "$what"
    sleep 1
  done
  say "$what"
}

remove() {
  [[ -z $pid ]] || power_off
  for group in $(control_groups); do
    for _ in {1..50}; do
      find "$group$name" -depth -type d -exec rmdir {} + 2>/dev/null || true
      [[ -e $group$name ]] || break
      sleep 0.1 # the last processes are still ending
    done
  done
  for directory in "$machine"/groups/*/; do
    kind=$(basename "$directory")
    # The kernel drops a cgroup hierarchy only if it is unmounted after its cgroups are gone. With extra hierarchies,
    # containerd would find no usage of containers.
    for _ in {1..600}; do # seconds on a busy machine
      umount "$directory" 2>/dev/null || break
      [[ $(awk -v kind="$kind" '$1 == kind { print $2 }' /proc/cgroups) != 0 ]] || break
      sleep 0.1
      mount -t cgroup -o "$kind" cgroup "$directory"
    done
    umount "$directory" 2>/dev/null || true
  done
  rm -rf --one-file-system "$machine"
}
trap remove EXIT

power_off() {
  kill -KILL "$pid" 2>/dev/null || true
  while [[ -e /proc/$pid ]]; do sleep 0.1; done
  ip netns delete "$name"
  pid=
}

# systemd mounts every cgroup hierarchy, which works only for those that the host has mounted too.
for kind in $(awk 'NR > 1 && $4 == 1 { print $1 }' /proc/cgroups); do
  [[ $cgroup == v2 || -d /sys/fs/cgroup/$kind ]] && continue
  mkdir "$machine/groups/$kind"
  mount -t cgroup -o "$kind" cgroup "$machine/groups/$kind"
done
for group in $(control_groups); do mkdir "$group$name"; done
for file in cpus mems; do
  [[ ! -e /sys/fs/cgroup/cpuset ]] || cat "/sys/fs/cgroup/cpuset/cpuset.$file" >"/sys/fs/cgroup/cpuset/$name/cpuset.$file"
done

remove_child_cgroups() {
  for group in $(control_groups); do find "$group$name" -mindepth 1 -depth -type d -exec rmdir {} + 2>/dev/null || true; done
}

# The controllers are bound to this machine's v1 hierarchies, so containers in v2 cannot have limits.
drop_container_limits() {
  install -D /dev/stdin "$machine/changes/usr/local/sbin/runc" <<END
#!/bin/sh
case " \$* " in *" create "*) jq '.linux.resources |= {devices}' config.json >new.json && mv new.json config.json ;; esac
exec $(command -v runc) "\$@"
END
}

boot() {
  remove_child_cgroups
  ip netns add "$name"
  ip -n "$name" link set lo up
  ip -n "$name" link add eth0 type veth peer name end
  ip -n "$name" link set end up
  ip -n "$name" address add 10.89.78.1/24 dev eth0
  ip -n "$name" link set eth0 up
  ip -n "$name" route add default dev eth0
  export machine source earlier cgroup
  (
    for group in $(control_groups); do echo "$BASHPID" >"$group$name/cgroup.procs" || true; done
    exec setsid nsenter --net="/run/netns/$name" unshare --fork --pid --mount --uts --ipc --cgroup bash -euc '
      root=$machine/root
      mount --make-rprivate /
      mount -t overlay -o "lowerdir=/,upperdir=$machine/changes,workdir=$machine/work" overlay "$root"
      if [[ ! -e $machine/installed ]]; then # none of this machine'"'"'s own services
        rm -rf "$root"/etc/systemd/system/*.wants "$root/etc/systemd/system/default.target" "$root/etc/fstab"
        for unit in systemd-binfmt console-getty; do # they would affect this machine
          ln -sf /dev/null "$root/etc/systemd/system/$unit.service"
        done
        touch "$machine/installed"
      fi
      mount -t tmpfs tmpfs "$root/tmp" # systemd empties it
      mkdir -p "$root/var/lib/skiff" "$root/var/log/skiff" "$root$source"
      mount -t proc proc "$root/proc"
      mount -t sysfs sysfs "$root/sys"
      mount -t tmpfs tmpfs "$root/run"
      mount --rbind /dev "$root/dev"
      mount --rbind "$source" "$root$source"
      [[ -z $earlier ]] || mount --mkdir --rbind "$earlier" "$root$earlier"
      mount --bind "$machine/state" "$root/var/lib/skiff"
      mount --bind "$machine/log" "$root/var/log/skiff"
      if [[ $cgroup == v2 ]]; then
        mount -t cgroup2 cgroup2 "$root/sys/fs/cgroup"
      else
        mount -t tmpfs tmpfs "$root/sys/fs/cgroup"
        for kind in $(awk "NR > 1 && \$4 == 1 { print \$1 }" /proc/cgroups) systemd; do
          mkdir "$root/sys/fs/cgroup/$kind"
          [[ $kind == systemd ]] && options=none,name=systemd || options=$kind
          mount -t cgroup -o "$options" cgroup "$root/sys/fs/cgroup/$kind"
        done
      fi
      cd "$root"
      mkdir -p outside
      pivot_root . outside
      umount -l /outside
      exec env -i container=lab PATH=/usr/sbin:/usr/bin:/sbin:/bin \
        /lib/systemd/systemd --unit=multi-user.target --log-target=console </dev/null'
  ) >>"$machine/console" 2>&1 &
  local outer=$!
  until pid=$(cat "/proc/$outer/task/$outer/children" 2>/dev/null) && pid=${pid%% *} && [[ -n $pid ]] &&
    [[ $(tr '\0' ' ' <"/proc/$pid/cmdline") == /lib/systemd/systemd* ]] 2>/dev/null; do
    [[ -e /proc/$outer ]] || fail "systemd does not start"
    sleep 0.2
  done
  within 60 "systemd runs" inside systemctl --quiet is-active multi-user.target
}

# Runs a command in a new session of systemd-logind, through PAM as sshd does.
login() {
  local script="grep -q '/session-.*scope' /proc/self/cgroup && ${*@Q}"
  inside systemd-run --quiet --collect --pipe runuser --login root --command "$script" </dev/null 2>&1 |
    tee -a "$machine/console" >"$machine/output" || fail "$*"
}
api() { inside "$ctl" --kubeconfig="$control_plane/kubeconfig/admin.conf" "$@"; }
pods() { api get pods -o 'jsonpath={.items[*].metadata.uid}'; }
ready() { [[ $(api get pods -o 'jsonpath={.items[*].status.containerStatuses[0].ready}') == true ]]; }
status() { inside "$skiff" status --timeout=3m 2>&1 | tee -a "$machine/console" || true; }
services() { status | awk '$2 == "ready" { print $1, $3 }'; }
is() { [[ $(inside systemctl is-active skiff) == "$1" ]]; }
has_restarted() { [[ $(inside systemctl show --value -p NRestarts skiff) == 1 ]] && is active; }
transient_units() { inside systemctl list-units --plain --no-legend 'skiff-node-*' | cut -d ' ' -f 1; }
events() { xargs <"$machine/changes/srv/marker/events"; }
events_are() { [[ $(events) == "$1" ]]; }
expect_events() { events_are "$1" || fail "the pod has recorded '$(events)' instead of '$1'"; }

start_pod() {
  within 30 "the pod is created" api apply -f "$source/tests/installation/boot-pods.yaml"
  within 90 "the pod has started" events_are start
  within 90 "the pod is ready" ready
  within 60 "HAProxy runs" inside pgrep -x haproxy
}

expect_empty_sessions() {
  local processes
  processes=$(inside ps -ww -e -o unit:80=,args=)
  ! grep '^session-' <<<"$processes" >>"$machine/console" || fail "processes stay in a login session"
  [[ $(status) != *"without SIGTERM"* ]] || fail "skiff status warns"
  say "no process stays in a login session"
}

# As if the command that started the node had failed to move it.
leave_containerd_in_session() {
  inside tee /srv/leave.sh >/dev/null <<'END'
session=$(grep -m 1 -o '/user.slice/.*scope' /proc/self/cgroup)
for hierarchy in /sys/fs/cgroup /sys/fs/cgroup/systemd /sys/fs/cgroup/unified; do
  [ ! -d "$hierarchy$session" ] || pgrep -x containerd >"$hierarchy$session/cgroup.procs"
done
END
  login sh -e /srv/leave.sh
  [[ $(status) == *"session-"*"without SIGTERM"* ]] || fail "skiff status names the session"
}

shut_down() { # EXPECTED-EVENTS
  inside systemctl poweroff || true
  within 120 "the host is off" test ! -e "/proc/$pid"
  power_off
  expect_events "$1"
  say "the pod was stopped gracefully"
}

scenario_install() {
  login "$skiff" up --no-kubeconfig
  start_pod
  before=$(pods) running=$(services)
  login "$skiff" install
  is active || fail "the unit is active"
  [[ -n $running && $(services) == "$running" ]] || fail "skiff install interrupts nothing"
  [[ -z $(transient_units) ]] || fail "skiff.service replaces the transient unit"

  inside systemctl kill --kill-who=main --signal=KILL skiff
  within 60 "systemd starts the supervisor again" has_restarted
  [[ $(services) == "$running" ]] || fail "the services go on without their supervisor"
  shut_down "start preStop SIGTERM"
  boot
  within 180 "the pod is back" events_are "start preStop SIGTERM start"

  power_off
  say "without power"
  boot
  within 180 "systemd has started the cluster" is active
  within 90 "the pod is back" events_are "start preStop SIGTERM start start"
  within 90 "the pod is ready" ready
  [[ $(pods) == "$before" ]] || fail "it is the same pod"

  inside systemctl stop skiff
  [[ -z $(services) ]] || fail "systemctl stop ends all services"
  login "$skiff" up --no-kubeconfig
  is active || fail "skiff up starts the unit"
  login "$skiff" delete --yes
  [[ ! -e $machine/changes/etc/systemd/system/skiff.service ]] || fail "the unit is removed"
}

scenario_up() {
  login "$skiff" up --no-kubeconfig
  start_pod
  expect_empty_sessions
  inside systemctl restart "$(transient_units)" # as needrestart does
  inside systemctl daemon-reload
  within 60 "root is logged out" inside test ! -e /run/user/0
  api exec marker -- true || fail "exec works after the logout"
  expect_events start

  login "$skiff" backup create /srv/backup.tar
  login "$skiff" down
  ! grep warning "$machine/output" || fail "skiff down warns without a reason"
  [[ -z $(transient_units) ]] || fail "skiff down stops the transient unit"
  login "$skiff" restore cluster --yes /srv/backup.tar
  login "$skiff" up --no-kubeconfig
  within 90 "the pod is back" events_are "start preStop SIGTERM start"
  expect_empty_sessions
  shut_down "start preStop SIGTERM start preStop SIGTERM"
}

scenario_uninstall() {
  login "$skiff" up --no-kubeconfig
  start_pod
  login "$skiff" install
  expect_empty_sessions
  login "$skiff" uninstall
  is inactive || fail "the unit is gone"
  expect_empty_sessions
  shut_down "start preStop SIGTERM"
}

scenario_join() {
  control_plane=/srv/server
  inside sh -ec 'ip netns add server; ip link set end netns server; ip -n server address add 10.89.78.2/24 dev end
    ip -n server link set lo up; ip -n server link set end up; ip -n server route add default dev end'
  local server=(inside nsenter --net=/run/netns/server "$skiff") flags
  "${server[@]}" up --state-dir=$control_plane --node-name=server --no-pods --no-kubeconfig --network-backend=wireguard \
    >>"$machine/console" || fail "skiff up"
  [[ -z $(transient_units) ]] || fail "a node in another network namespace gets no unit"
  read -ra flags < <("${server[@]}" token create --state-dir=$control_plane | sed -n 's/.*skiff join --/--/p')
  login "$skiff" join --no-wait "${flags[@]}"
  start_pod
  expect_empty_sessions
  login "$skiff" install
  shut_down "start preStop SIGTERM"
}

scenario_killed_shims() {
  login "$skiff" up --no-kubeconfig
  start_pod
  inside sh -c 'kill -KILL $(cat /run/skiff/supervisor.pid) $(pgrep "^containerd")'
  login "$skiff" down
  grep "pod default/marker was not stopped gracefully" "$machine/output" || fail "skiff down warns"
  ! inside pgrep -fx "sleep 1d" || fail "no container is left"
}

scenario_upgrade() {
  login "$earlier/.venv/bin/skiff" up --no-kubeconfig --network-backend=wireguard
  start_pod
  login "$earlier/.venv/bin/skiff" install
  leave_containerd_in_session
  inside systemctl --quiet disable skiff
  login "$skiff" upgrade
  within 60 "root is logged out" inside test ! -e /run/user/0
  [[ $(inside systemctl is-enabled skiff) == disabled ]] || fail "a disabled unit stays disabled"
  expect_empty_sessions
  shut_down "start preStop SIGTERM"
}

scenario_repair() {
  login "$earlier/.venv/bin/skiff" up --no-kubeconfig
  start_pod
  leave_containerd_in_session
  login "$skiff" up --no-kubeconfig
  expect_empty_sessions
  shut_down "start preStop SIGTERM"
}

expect_this_version() {
  local supervisor
  supervisor=$(inside ps -ww -o args= -p "$(inside systemctl show --value -p MainPID skiff)")
  [[ $supervisor == *skiff.cluster.supervisor* && $supervisor != "$earlier"/* ]] || fail "the unit runs $supervisor"
  say "the unit runs this version"
}

# `skiff up` of this version instead of `skiff upgrade`: on a running node, and then on a stopped one.
scenario_switch() {
  local unit=/etc/systemd/system/skiff.service
  login "$earlier/.venv/bin/skiff" up --no-kubeconfig
  login "$earlier/.venv/bin/skiff" install
  inside cp $unit /srv/earlier.service
  login "$skiff" up --no-kubeconfig --load-balancer-ports=services # a protection that the earlier version lacks
  power_off
  boot
  within 180 "systemd has started the cluster" is active
  expect_this_version

  inside sh -c "cp /srv/earlier.service $unit && systemctl daemon-reload"
  [[ $(status) == *"would start another version"* ]] || fail "skiff status names the unit"
  login "$skiff" down
  login "$skiff" up --no-kubeconfig
  expect_this_version
}

for scenario in ${ONLY:-install up uninstall join killed_shims ${earlier:+upgrade repair switch}}; do
  say "scenario $scenario, with cgroup $cgroup"
  control_plane=/var/lib/skiff
  [[ $cgroup == v1 ]] || drop_container_limits
  boot
  "scenario_$scenario"
  [[ -z $pid ]] || power_off
  rm -rf --one-file-system "$machine"/{changes,work,state,log,installed}
  mkdir "$machine"/{changes,work,state,log}
done
say "all is well"
