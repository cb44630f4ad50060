from pathlib import Path

import pytest

import varve
from varve.testing import Server


def test_job() -> None:
    job = varve.Job.of({"to": "ada"}, key="k", headers={"h": "v"}, attempt=3, offset=7)
    assert (job.json(), job.key, job.headers, job.attempt, job.offset) == ({"to": "ada"}, b"k", [("h", b"v")], 3, 7)
    assert not job.cancelled.is_set()


def test_server_ignores_the_environment_and_cleans_up(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    monkeypatch.setenv("VARVE_AUTH", "required")
    with Server() as server, varve.connect(server.address) as client:
        assert client.stream("events").append(1).offset == 0
    with pytest.raises(RuntimeError, match="no-such-flag"), Server("--no-such-flag"):
        pass
    with pytest.raises(FileNotFoundError, match="VARVE_BINARY"):
        Server(binary=tmp_path / "missing")
    assert list(tmp_path.iterdir()) == []
