"""Installs the Debian package in a copy-on-write view of this machine. A script stands in for systemctl."""

import re
import socket
from pathlib import Path

import pytest
from commands import DEPLOY, TIDEMARK, attempt, first_session, run, running

UNIT = "/lib/systemd/system/tidemark.service"
SYSTEMCTL = '#!/bin/sh\necho "$*" >> /run/calls\ncase "$*" in *is-enabled*) echo enabled ;; *preset*) exec systemctl.real --root=/ "$@" ;; esac\n'


@pytest.fixture(scope="module")
def package(tmp_path_factory):
    env = {"PROGRAM": TIDEMARK, "OUTPUT": str(tmp_path_factory.mktemp("deb")), "DPKG_DEB_COMPRESSOR_LEVEL": "0"}
    return Path(run(DEPLOY / "debian/build", env=env).strip())


@pytest.fixture
def machine(package, tmp_path):
    run("mount -t tmpfs changes", tmp_path)
    run("mkdir upper work root", cwd=tmp_path)
    root = tmp_path / "root"
    run(f"mount -t overlay -o lowerdir=/,upperdir={tmp_path}/upper,workdir={tmp_path}/work machine", root)
    for shared in ["proc", "dev"]:
        run(f"mount --bind /{shared}", root / shared)
    run("mount -t tmpfs run", root / "run")
    (root / "run/systemd/system").mkdir(parents=True)
    (root / "usr/sbin/policy-rc.d").unlink(missing_ok=True)
    (root / "usr/bin/systemctl").rename(root / "usr/bin/systemctl.real")
    run("install /dev/stdin", root / "usr/bin/systemctl", input=SYSTEMCTL)
    run("cp", package, root / "run/package.deb")
    assert "restart tidemark.service" in dpkg(root, "--install /run/package.deb")
    yield root
    run("umount --lazy", tmp_path)


def dpkg(root, arguments):
    """Returns what was asked of systemd."""
    (root / "run/calls").write_text("")
    run("chroot", root, "dpkg --no-triggers --path-include=*", arguments, env={"TMPDIR": "/run"})
    return (root / "run/calls").read_text()


def allowed_calls(name):
    listed = (
        re.findall(r"^ +([@\w-]+)$", run("systemd-analyze syscall-filter", name), re.MULTILINE)
        if name[0] == "@"
        else []
    )
    return {name}.union(*map(allowed_calls, listed))


def test_lintian_finds_no_fault(package):
    # MAINTAINER gives a real address.
    run(
        "lintian --allow-root --fail-on error,warning --suppress-tags bogus-mail-host,bogus-mail-host-in-debian-changelog",
        package,
    )


def test_the_unit_is_valid_and_hardened_and_the_manual_has_the_commands(machine):
    verified = attempt("chroot", machine, "systemd-analyze verify", UNIT, env={"TMPDIR": "/run"})
    assert (verified.returncode, verified.stdout + verified.stderr) == (0, "")
    run("systemd-analyze security --offline=true --threshold=20", machine / UNIT[1:])
    assert "tidemark backup restore" in run("chroot", machine, "man tidemark", env={"TMPDIR": "/run"})
    assert (machine / "etc/systemd/system/multi-user.target.wants/tidemark.service").is_symlink()
    assert (
        "Permission denied"
        in attempt("chroot --userspec nobody", machine, "cat /etc/tidemark/server.properties").stderr
    )


def test_the_service_runs_the_first_session_and_its_records_outlive_the_package(machine, tmp_path):
    unit = dict(re.findall(r"^(\w+)=(.*)", (machine / UNIT[1:]).read_text(), re.MULTILINE))
    service = ["chroot", "--userspec", unit["User"], machine, "env", "NOTIFY_SOCKET=@notify"]
    run(service, unit["ExecStart"], "--check")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind("\0notify")
        systemd.settimeout(60)
        with running(service, "strace -f -o /run/trace", unit["ExecStart"]) as tracer:
            assert systemd.recv(1000).startswith(b"READY=1")
            first_session(tmp_path, ["chroot", machine, "/usr/bin/tidemark"])
            run(f"pkill -P {tracer.pid}")
            assert tracer.wait(60) == 0
    used = set(re.findall(r"^\d+ +(\w+)\(", (machine / "run/trace").read_text(), re.MULTILINE))
    assert "fdatasync" in used and not used.difference(*map(allowed_calls, unit["SystemCallFilter"].split()))
    assert "RestrictSUIDSGID" not in unit, "it blocks openat2"

    spared = ["perl", "-e", 'do "/etc/needrestart/conf.d/tidemark.conf" or die; print %{$nrconf{override_rc}}']
    assert "restart" in dpkg(machine, "--install /run/package.deb") and not run("chroot", machine, spared)
    (machine / "etc/tidemark/server.properties").write_text("\ufeffcontroller.quorum.voters=1@localhost:9093\r\n")
    assert not re.search("restart|stop", dpkg(machine, "--install /run/package.deb"))
    assert "tidemark" in run("chroot", machine, spared)
    assert "stop tidemark.service" in dpkg(machine, "--purge tidemark")
    assert (machine / "var/lib/tidemark/greetings-0").is_dir() and not (machine / "etc/tidemark").exists()
