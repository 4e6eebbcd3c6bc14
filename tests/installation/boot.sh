#!/usr/bin/env bash
# A cluster that systemd starts: systemd runs as process 1 of namespaces of its own, on a copy-on-write view of this
# machine. It boots, loses its power and boots again, and the cluster's pods have to return. Nothing of this machine is
# changed. Tried with cgroup v1 only.
set -euo pipefail
cd "$(dirname "$0")/../.."
source=$PWD skiff=$PWD/.venv/bin/skiff ctl=$PWD/.venv/bin/skiffctl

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
  local count=$1 what=$2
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
  kill -KILL "$pid"
  while [[ -e /proc/$pid ]]; do sleep 0.1; done
  ip netns delete "$name"
  pid=
}

# systemd mounts every cgroup hierarchy, which works only for those that the host has mounted too.
for kind in $(awk 'NR > 1 && $4 == 1 { print $1 }' /proc/cgroups); do
  [[ -d /sys/fs/cgroup/$kind ]] && continue
  mkdir "$machine/groups/$kind"
  mount -t cgroup -o "$kind" cgroup "$machine/groups/$kind"
done
for group in $(control_groups); do mkdir "$group$name"; done
for file in cpus mems; do
  [[ ! -e /sys/fs/cgroup/cpuset ]] || cat "/sys/fs/cgroup/cpuset/cpuset.$file" >"/sys/fs/cgroup/cpuset/$name/cpuset.$file"
done

boot() {
  ip netns add "$name"
  ip -n "$name" link set lo up
  ip -n "$name" link add eth0 type veth peer name end
  ip -n "$name" link set end up
  ip -n "$name" address add 10.89.78.1/24 dev eth0
  ip -n "$name" link set eth0 up
  ip -n "$name" route add default dev eth0
  export machine source
  (
    for group in $(control_groups); do echo "$BASHPID" >"$group$name/cgroup.procs" || true; done
    exec setsid nsenter --net="/run/netns/$name" unshare --fork --pid --mount --uts --ipc --cgroup bash -euc '
      root=$machine/root
      mount --make-rprivate /
      mount -t overlay -o "lowerdir=/,upperdir=$machine/changes,workdir=$machine/work" overlay "$root"
      if [[ ! -e $machine/installed ]]; then # none of this machine'"'"'s own services
        rm -rf "$root"/etc/systemd/system/*.wants "$root/etc/systemd/system/default.target" "$root/etc/fstab"
        touch "$machine/installed"
      fi
      mount -t tmpfs tmpfs "$root/tmp" # systemd empties it
      mkdir -p "$root/var/lib/skiff" "$root/var/log/skiff" "$root$source"
      mount -t proc proc "$root/proc"
      mount -t sysfs sysfs "$root/sys"
      mount -t tmpfs tmpfs "$root/run"
      mount --rbind /dev "$root/dev"
      mount --rbind "$source" "$root$source"
      mount --bind "$machine/state" "$root/var/lib/skiff"
      mount --bind "$machine/log" "$root/var/log/skiff"
      mount -t tmpfs tmpfs "$root/sys/fs/cgroup"
      for kind in $(awk "NR > 1 && \$4 == 1 { print \$1 }" /proc/cgroups) systemd; do
        mkdir "$root/sys/fs/cgroup/$kind"
        [[ $kind == systemd ]] && options=none,name=systemd || options=$kind
        mount -t cgroup -o "$options" cgroup "$root/sys/fs/cgroup/$kind"
      done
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

api() { inside "$ctl" --kubeconfig=/var/lib/skiff/kubeconfig/admin.conf "$@"; }
pods() { api get pods -o 'jsonpath={range .items[*]}{.metadata.name} {end}'; }
ready() { [[ $(api get pods -o 'jsonpath={range .items[*]}{.status.containerStatuses[0].ready} {end}') == "true true " ]]; }
services() { inside "$skiff" status 2>&1 | tee -a "$machine/console" | awk '$2 == "ready" { print $1, $3 }'; }
is() { [[ $(inside systemctl is-active skiff) == "$1" ]]; }
has_restarted() { [[ $(inside systemctl show --value -p NRestarts skiff) == 1 ]] && is active; }

boot
inside "$skiff" up --no-kubeconfig >>"$machine/console" || fail "skiff up"
api create deployment web --image=skiff.local/toolbox --replicas=2 -- web 8080 >/dev/null
within 90 "two pods run" ready
before=$(pods) running=$(services)
inside "$skiff" install
is active || fail "the unit is active"
[[ $(services) == "$running" ]] || fail "skiff install interrupts nothing"

inside systemctl kill --kill-who=main --signal=KILL skiff
within 60 "systemd starts the supervisor again" has_restarted
[[ $(services) == "$running" ]] || fail "the services go on without their supervisor"

power_off
say "without power"
boot
within 180 "systemd has started the cluster" is active
within 90 "the pods are back" ready
[[ $(pods) == "$before" ]] || fail "they are the same pods"

inside systemctl stop skiff
[[ -z $(services) ]] || fail "systemctl stop ends all services"
inside "$skiff" up --no-kubeconfig >>"$machine/console" || fail "skiff up, after systemctl stop"
is active || fail "skiff up starts the unit"
inside "$skiff" delete --yes >>"$machine/console"
[[ ! -e $machine/changes/etc/systemd/system/skiff.service ]] || fail "the unit is removed"
say "all is well"
