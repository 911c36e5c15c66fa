import os
from functools import partial

import pytest
from commands import TIDEMARK
from containers import Container, Image, Network

assert os.getpid() == 1, "These tests change their network and their mounts, so start them with tests/deploy/run."


@pytest.fixture(scope="session", autouse=True)
def network(tmp_path_factory):
    return Network(tmp_path_factory.mktemp("network"))


@pytest.fixture(scope="session")
def image(tmp_path_factory):
    return Image(tmp_path_factory.mktemp("image"), PROGRAM=TIDEMARK)


@pytest.fixture
def start(image, network):
    return partial(Container, image, network)


@pytest.fixture(autouse=True)
def end_containers(network):
    yield
    for container in network.containers:
        container.process.kill()
        container.process.wait()
        print(f"--- {container.log.name}\n{container.log.read_text()[-1500:]}")
    network.containers.clear()
    network.names.clear()
