"""The scenario under Debian unstable's AppArmor policy, with zram and systemd-resolved, and under Debian 13's SELinux.

The guest gets the .deb, since an emulated one needs ten minutes to install the tarball.
"""

from pathlib import Path

import pytest

from tests.distributions import scenario
from tests.distributions.hosts import distribution_lan, doctor, skiff
from tests.support.hosts.guest import Guest, GuestSpec
from tests.support.waiting import eventually

pytestmark = pytest.mark.timeout(3600)
#: As on Ubuntu 26.04.
_PREPARE = """
sysctl kernel.apparmor_restrict_unprivileged_unconfined=1
modprobe zram && device=$(zramctl --find --size 512M) && mkswap "$device" && swapon "$device"
echo '192.0.2.77 printer.example.com' >>/etc/hosts
"""
#: As in docs/distributions.md.
_SELINUX_DROP_IN = "[Service]\nSELinuxContext=unconfined_u:unconfined_r:unconfined_t:s0-s0:c0.c1023\n"


def test_a_node_works_under_apparmor(package: Path, release: Path) -> None:
    with distribution_lan("10.89.131") as lan:
        server = lan.add_host("server", release)
        client = lan.add_client()
        worker = Guest(lan.host("worker", 20, lan.directory / "worker"), GuestSpec(3072, package, release="unstable"))
        lan.hosts.append(worker)
        lan.add(worker)
        worker.sh(_PREPARE)
        assert "wg (enforce)" in worker.sh("cat /sys/kernel/security/apparmor/profiles")

        # AppArmor's stock profile covers only the host's runc, so the bundled one is the harder case.
        scenario.form_cluster(server, worker, "--program=runc=bundled")
        findings = doctor(worker)
        assert findings["wg"]["message"].startswith("/usr/bin/wg ")
        # An emulated host is too slow for the timeouts of other checks.
        unmet = [item for item in findings.values() if item["reason"] == "HostRequirementUnmet"]
        assert [item for item in unmet if item["status"] != "warning"] == []
        scenario.check_networking(server, worker, client)
        label = scenario.in_pod(server, "shop/web-0", "cat /proc/self/attr/current")
        assert label.startswith("skiff-default//&unconfined")
        assert "192.0.2.77" in scenario.in_pod(server, "shop/web-0", "nslookup -type=a printer.example.com.")
        assert scenario.in_pod(server, "shop/web-0", "cat /sys/fs/cgroup/memory.swap.max") == "0"
        scenario.check_backup_and_restore(server)

        # One denial of our own shows that the journal would have the others.
        worker.sh("touch /root/probe.conf; ! wg setconf none /root/probe.conf")
        journal = "journalctl --boot --no-pager | grep 'apparmor=.[D]ENIED' || true"  # sudo logs this command, too
        eventually(lambda: "/root/probe.conf" in worker.sh(journal), "the denial in the journal", pause=1)
        assert [line for line in worker.sh(journal).splitlines() if "/root/probe.conf" not in line] == []
        scenario.check_removal(worker)


def test_a_node_works_under_enforcing_selinux(package: Path, release: Path) -> None:
    packages = "selinux-basics", "selinux-policy-default", "policycoreutils"
    spec = GuestSpec(3072, package, release="trixie", kernel_arguments=["security=selinux"], debian_packages=packages)
    with distribution_lan("10.89.133") as lan:
        server = lan.add_host("server", release)
        client = lan.add_client()
        worker = Guest(lan.host("worker", 20, lan.directory / "worker"), spec)
        lan.hosts.append(worker)
        lan.add(worker)
        worker.sh("rm /etc/fstab /etc/tmpfiles.d/test.conf")  # the policy denies the share, which stops the boot
        worker.sh("restorecon -R -x /; sed -i s/^SELINUX=.*/SELINUX=enforcing/ /etc/selinux/config", timeout=900)
        worker.reboot()
        assert worker.sh("getenforce") == "Enforcing\n"

        scenario.form_cluster(server, worker)
        rejected = skiff(worker, "install", check=False)
        assert rejected.returncode == 1
        assert "SELinux denies its files to /usr/bin/containerd and /usr/sbin/haproxy" in rejected.stderr
        findings = skiff(worker, "doctor", "--timeout=300s", check=False).stdout
        assert "SELinux denies its files" in findings
        assert "no executable memory" in findings
        worker.sh("setsebool allow_execmem on")
        worker.write("/etc/systemd/system/skiff.service.d/override.conf", _SELINUX_DROP_IN)
        skiff(worker, "install")
        worker.sh("systemctl stop skiff && systemctl start skiff", timeout=100)  # only now does it get that context
        assert doctor(worker)["SELinux"]["message"] == "enforcing, but pods are not confined by it"
        try:
            scenario.check_networking(server, worker, client)
            scenario.check_backup_and_restore(server)
        finally:
            print(worker.sh("ps -eZ; journalctl --boot --no-pager | grep 'avc: *denied' | tail -n 60"))
        scenario.check_removal(worker)
