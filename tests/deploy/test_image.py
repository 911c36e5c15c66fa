import pytest
from commands import first_session, run, succeeds


@pytest.mark.parametrize("user", [None, "1000680000:0"])
def test_the_image_runs_the_first_session_without_root(image, start, tmp_path, user):
    assert image.config["User"] == "1000:0"
    run("cp -a", image.resolve("/var/lib/tidemark"), tmp_path / "volume")
    broker = start("broker", mounts={"/var/lib/tidemark": tmp_path / "volume"}, user=user)
    first_session(tmp_path, broker.tidemark, broker.network)
    assert not succeeds("curl http://broker:8080/healthy"), "HTTP needs its own consent"
    assert broker.stop() == 0
