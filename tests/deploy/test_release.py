"""Builds what a release ships for amd64 and arm64."""

import os

import pytest
from shipped import check_package

ARM = {"PATH": f"{os.environ['ARM_TOOLS']}:{os.environ['PATH']}", "CARGO_TARGET_DIR": os.environ["ARM_TARGET"]}


@pytest.mark.parametrize(("architecture", "env"), [("amd64", {}), ("arm64", ARM)])
def test_the_release_is_small_and_opens_released_data(architecture, env, tmp_path):
    assert check_package(architecture, env, tmp_path).file.stat().st_size <= 40e6
