"""Checks a program as its package and its image ship it. One for ARM runs under qemu."""

from commands import DEPLOY, ROOT, first_session, run, running
from containers import Image

# The emulator, and the number of the machine in an ELF header.
EMULATED = {"arm64": ("qemu-aarch64", r"\xb7"), "armhf": ("qemu-arm", r"\x28")}


def check_native(program, folder):
    with running([program], "server", cwd=folder):
        first_session(folder, [program])
    run(ROOT / "tests/released/check.sh", program, timeout=1800)


def check_emulated(architecture, program, image, folder):
    qemu, machine = EMULATED[architecture]
    # qemu takes the libraries from the image.
    (folder / "libraries").mkdir()
    (folder / "libraries/lib").symlink_to(image.root / "lib")
    tidemark = [qemu, "-L", folder / "libraries", program]
    with running(tidemark, "server", cwd=folder):
        first_session(folder, tidemark)
    # `cluster up` starts its own file, which the kernel must hand to qemu. A user namespace has its own such rules.
    rule = rf":arm:M:18:{machine}\x00::/usr/bin/{qemu}:"
    script = f"mount -t binfmt_misc rules rules && printf %s '{rule}' > rules/register && exec \"$@\""
    (folder / "rules").mkdir()
    run(
        "unshare --map-root-user --mount sh -c",
        [script],
        "sh",
        ROOT / "tests/released/check.sh",
        program,
        env={"QEMU_LD_PREFIX": str(folder / "libraries"), "TAR_OPTIONS": "--no-same-owner"},
        cwd=folder,
        timeout=3600,
    )


def check_package(architecture, env, folder):
    """Builds the package and the image, runs their program, and returns the image."""
    package = run(DEPLOY / "debian/build", architecture, env=env | {"OUTPUT": str(folder)}, timeout=None)
    run("dpkg-deb -x", package, folder / "package")
    image, program = Image(folder, architecture, **env), folder / "package/usr/bin/tidemark"
    print(architecture, {file.name: file.stat().st_size for file in [program, image.file, *folder.glob("*.deb")]})
    assert image.architecture == architecture.removesuffix("hf")
    if architecture in EMULATED:
        check_emulated(architecture, program, image, folder)
    else:
        check_native(program, folder)
    return image
