# SPDX-License-Identifier: Apache-2.0
import re
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from harness import BINARY, PATIENCE

import margay
from margay.testing import Node

GUIDE = Path(__file__).parents[3] / "docs/guide/testing.md"

# It follows the guide's test, whose queue it must not see.
ISOLATION = """
def test_next_node_is_empty(margay_node):
    import gc

    gc.collect()  # warns if the guide has left a client open
    with margay.connect() as client:
        client.queue("emails").create(shards=2)
        assert client.queue("emails").push("first").offset == 0
"""


def test_fixture_of_the_guide(tmp_path: Path) -> None:
    (block,) = re.findall(r"(?ms)^```python\n([^`]*pytest_plugins.*?)^```", GUIDE.read_text())
    (tmp_path / "test_app.py").write_text(block + ISOLATION)
    for name in "home", "tmp":
        (tmp_path / name).mkdir()
    env = {
        "PYTHONPATH": str(Path(margay.__file__).parents[1]),
        "PATH": str(Path(BINARY).parent),
        "HOME": str(tmp_path / "home"),
        "TMPDIR": str(tmp_path / "tmp"),
        "MARGAY_ADDRESS": "the developer's cluster",
        "MARGAY_TOKEN": "the developer's key",
    }
    command = [sys.executable, "-m", "pytest", "-q", "-W", "error"]
    run = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, timeout=PATIENCE)
    assert b"2 passed" in run.stdout, run
    assert [*tmp_path.glob("home/*"), *tmp_path.glob("tmp/margay*")] == []


def test_closed_node_is_gone() -> None:
    with Node(BINARY) as node, node.connect() as client:
        client.cache("c").create()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", int(node.url.rpartition(":")[2])))


def test_node_reports_why_it_cannot_start() -> None:
    with pytest.raises(FileNotFoundError, match="install"):
        Node("/no/margay")
    with pytest.raises(RuntimeError, match=r"did not become ready.*serve"):
        Node(sys.executable)
