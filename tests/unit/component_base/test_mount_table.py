"""The kernel's list of mounts."""

from __future__ import annotations

from component_base.mount_table import file_system_options, find_mount, mount_points_under

TABLE = "1 0 8:1 / / rw shared:1 - ext4 x rw\n2 1 8:2 / /data rw master:4 - ext4 y rw\n"


def test_the_mount_a_path_is_on() -> None:
    assert find_mount("/data/x", TABLE) == ("/data", ["master:4"])
    assert find_mount("/database", TABLE) == ("/", ["shared:1"])
    assert mount_points_under("/data", TABLE) == []
    assert mount_points_under("/data", "3 2 0:9 / /data/a\\040b rw - tmpfs z rw") == ["/data/a b"]


def test_directory_names_are_read_verbatim() -> None:
    table = "3 2 0:9 / /home/jos\u00e9/a\\134b\\040c\u00a0d rw - tmpfs z rw\n"
    assert mount_points_under("/home/jos\u00e9", table) == ["/home/jos\u00e9/a\\b c\u00a0d"]


def test_options_are_those_of_the_last_mount_at_a_place() -> None:
    assert file_system_options("/", TABLE + "3 1 0:9 / / rw - cgroup2 z rw,nsdelegate\n") == ["rw", "nsdelegate"]
    assert file_system_options("/none", TABLE) == []
