import pytest
from commands import TIDEMARK, attempt, first_session, run, running, succeeds, until


@pytest.mark.parametrize("user", [None, "1000680000:0"])
def test_the_image_runs_the_first_session_without_root(image, start, tmp_path, user):
    assert image.config["User"] == "1000:0"
    run("cp -a", image.resolve("/var/lib/tidemark"), tmp_path / "volume")
    broker = start("broker", mounts={"/var/lib/tidemark": tmp_path / "volume"}, user=user)
    first_session(tmp_path, broker.tidemark, broker.network)
    assert not succeeds("curl http://broker:8080/healthy"), "HTTP needs its own consent"
    assert broker.stop() == 0


@pytest.mark.parametrize("folder", ["/mnt/shared/config", "/bitnami/kafka/config"])
def test_a_file_that_was_mounted_for_another_image_is_applied(image, start, tmp_path, folder):
    run("cp -a", image.resolve("/var/lib/tidemark"), tmp_path / "volume")
    tmp_path.chmod(0o755)
    authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    (tmp_path / "server.properties").write_text(f"{authorizer}\nlog.dirs=/elsewhere\n")
    mounts = {"/var/lib/tidemark": tmp_path / "volume", folder: tmp_path}
    broker = start("broker", env={"KAFKA_LOG_DIRS": "/var/lib/tidemark"}, mounts=mounts)
    until("the broker is ready", lambda: succeeds(broker.tidemark, "health"))
    assert "AUTHORIZATION_FAILED" in attempt(broker.tidemark, "produce t 1").stderr
    assert broker.stop() == 0 and "will be lost" not in broker.log.read_text()
    moved = start("moved", mounts=mounts)
    assert moved.process.wait(60) == 1 and "would start empty in /elsewhere" in moved.log.read_text()


def test_a_named_directory_without_a_volume_is_reported(start):
    broker = start("broker", ["server", "--check"], {"KAFKA_LOG_DIRS": "/data"})
    assert broker.process.wait(60) == 0 and "mount a volume at /data" in broker.log.read_text()


def test_an_empty_host_takes_both_versions_of_ip_and_localhost_takes_the_older(network, tmp_path):
    (tmp_path / "hosts").write_text("::1 localhost\n127.0.0.1 localhost\n")
    script = f'mount --bind hosts /etc/hosts && exec "{TIDEMARK}" server --listen localhost:9092 --http :8080 --allow-plaintext'
    with running("unshare --mount sh -c", [script], cwd=tmp_path):
        until("IPv4 works", lambda: succeeds([TIDEMARK], "health"))
        run([TIDEMARK], "health http://[::1]:8080")
        run([TIDEMARK], "topic list --bootstrap 127.0.0.1:9092")



def test_a_brokers_file_with_another_name_refuses_the_start(start, tmp_path):
    tmp_path.chmod(0o755)
    (tmp_path / "broker.properties").write_text("listeners=SASL_PLAINTEXT://:9092\n")
    broker = start("broker", mounts={"/etc/kafka/kraft": tmp_path})
    assert broker.process.wait(60) == 1 and "kraft/broker.properties has settings" in broker.log.read_text()
