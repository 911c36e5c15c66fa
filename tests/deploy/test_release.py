"""Builds what a release ships, on amd64. The program for arm64 runs under qemu."""

import os

import pytest
from commands import DEPLOY, ROOT, first_session, run, running
from containers import Image

ARM = {"PATH": f"{os.environ['ARM_TOOLS']}:{os.environ['PATH']}", "CARGO_TARGET_DIR": os.environ["ARM_TARGET"]}


@pytest.mark.parametrize(("architecture", "env"), [("amd64", {}), ("arm64", ARM)])
def test_the_release_is_small_and_opens_released_data(architecture, env, tmp_path):
    package = run(DEPLOY / "debian/build", architecture, env=env | {"OUTPUT": str(tmp_path)}, timeout=None)
    run("dpkg-deb -x", package, tmp_path / "package")
    image, program = Image(tmp_path, architecture, **env), tmp_path / "package/usr/bin/tidemark"
    print(architecture, {file.name: file.stat().st_size for file in [program, image.file, *tmp_path.glob("*.deb")]})
    assert image.architecture == architecture and image.file.stat().st_size <= 25e6
    # qemu takes the libraries from the image.
    (tmp_path / "libraries").mkdir()
    (tmp_path / "libraries/lib").symlink_to(image.root / "lib")
    tidemark = ["qemu-aarch64", "-L", tmp_path / "libraries", program] if env else [program]
    with running(tidemark, "server", cwd=tmp_path):
        first_session(tmp_path, tidemark)
    if env:
        # `cluster up` starts its own file, which the kernel must hand to qemu. A user namespace has its own such rules.
        rule = r":arm64:M:18:\xb7\x00::/usr/bin/qemu-aarch64:"
        script = f"mount -t binfmt_misc rules rules && printf %s '{rule}' > rules/register && exec \"$@\""
        (tmp_path / "rules").mkdir()
        variables = {"QEMU_LD_PREFIX": str(tmp_path / "libraries"), "TAR_OPTIONS": "--no-same-owner"}
        run(
            "unshare --map-root-user --mount sh -c",
            [script],
            "sh",
            ROOT / "tests/released/check.sh",
            program,
            env=variables,
            cwd=tmp_path,
            timeout=1800,
        )
    else:
        run(ROOT / "tests/released/check.sh", program)
