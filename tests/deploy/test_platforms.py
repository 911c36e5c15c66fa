"""Checks the other platforms with debug builds, which take minutes instead of an hour and notice overflows."""

import json

from commands import DEPLOY, ROOT, run
from shipped import check_native, check_package


def metadata():
    return json.loads(run("cargo metadata --locked --format-version 1", cwd=ROOT))


def build(triple, **env):
    run("cargo build --locked --target", triple, env=env | {"CARGO_INCREMENTAL": "0"}, cwd=ROOT, timeout=None)
    return {"PROGRAM": f"{metadata()['target_directory']}/{triple}/debug/tidemark"}


def test_all_rust_code_passes_clippy_for_macos():
    triple = "aarch64-apple-darwin"
    # The C libraries need Apple's headers. A setting for such a library replaces its build script.
    with_c = ["ring", "zstd-sys", "libz-sys", "rdkafka-sys"]
    libraries = [one["links"] for one in metadata()["packages"] if one["name"] in with_c]
    settings = [f"--config=target.{triple}.{name}.rustc-link-lib=[]" for name in libraries]
    for tests in ["--tests", "--test suites"]:
        clippy = f"cargo clippy --workspace {tests} --locked --target"
        run(clippy, triple, settings, "-- -D warnings", env={"CARGO_INCREMENTAL": "0"}, cwd=ROOT, timeout=None)


def test_the_package_for_armv7_opens_released_data(tmp_path):
    linker = {"CARGO_TARGET_ARMV7_UNKNOWN_LINUX_GNUEABIHF_LINKER": "arm-linux-gnueabihf-gcc"}
    check_package("armhf", build("armv7-unknown-linux-gnueabihf", **linker), tmp_path)


def test_the_static_program_needs_no_other_file_and_opens_released_data(tmp_path):
    env = build("x86_64-unknown-linux-musl", TARGET_CC="musl-gcc") | {"OUTPUT": str(tmp_path)}
    (tmp_path / "root").mkdir()
    run("tar -xf", run(DEPLOY / "static/build", env=env), "-C", tmp_path / "root")
    assert run("chroot", tmp_path / "root", "/tidemark --version").startswith("tidemark ")
    check_native(tmp_path / "root/tidemark", tmp_path)
