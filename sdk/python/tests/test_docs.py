# SPDX-License-Identifier: Apache-2.0
"""Runs every Python block of the repository's pages."""

import re
import signal
import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from harness import PATIENCE, Server, eventually

ROOT = Path(__file__).parents[3]
PAGES = [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md"), ROOT / "sdk/python/README.md"]
EXAMPLES = [path.read_text().partition("\n")[2] for path in ROOT.glob("sdk/python/examples/*.py")]
BLOCKS = [
    pytest.param(block, id=f"{page.name}-{index}")
    for page in sorted(PAGES)
    for index, block in enumerate(re.findall(r"(?ms)^```py(?:thon)?\n(.*?)^```", page.read_text()))
    if block not in EXAMPLES  # test_example runs those
    if page != ROOT / "docs/guide/schemas.md"  # for Confluent's client; see ./task test-serializers
]


@pytest.mark.parametrize("block", BLOCKS)
def test_block(server: Server, block: str) -> None:
    """A block must end by itself, or print what its comment `# prints "TEXT"` promises."""
    with server.python("-u", "-c", block) as process:
        assert process.stdout
        if promise := re.search(r'# prints "(.*)"', block):
            found = promise[1] + "\n" in process.stdout
            process.kill()
            assert found
        else:
            assert process.wait(PATIENCE) == 0


@pytest.mark.parametrize(
    ("example", "output", "stop", "status"),
    [
        ("worker.py", "resizing {'image': 42}\n", signal.SIGTERM, 0),
        ("worker.py", "resizing {'image': 42}\n", signal.SIGINT, -signal.SIGINT),
        ("watch.py", "put checkout/new on\n", signal.SIGTERM, -signal.SIGTERM),
    ],
)
def test_example(server: Server, example: str, output: str, stop: int, status: int) -> None:
    root = Path(__file__).parents[1]
    source = (root / "examples" / example).read_text().partition("\n")[2]
    assert source in (root / "README.md").read_text()
    # A shell ignores SIGINT in the commands that it runs in the background.
    source = "import signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n" + source
    env = server.env | {"PYTHONPATH": str(root / "src")}
    command = [sys.executable, "-c", source]
    with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        found = output in process.stdout
        process.send_signal(stop)
        assert (found, process.wait(PATIENCE)) == (True, status)
    if example == "worker.py":
        counts = server.group("jobs", "resizers")
        assert counts["ready"] + counts["in_flight"] == 0


def test_reports_example(server: Server) -> None:
    """A job from the web and one from the schedule each leave a result."""
    source = (ROOT / "sdk/python/examples/reports.py").read_text().partition("\n")[2]
    with server.python("-c", "import os; os.environ['PORT'] = '0'\n" + source) as process:
        assert process.stdout
        address = process.stdout.readline().strip().removeprefix("http://")

        def request(method: str, path: str, body: str | None = None) -> tuple[int, str]:
            with closing(HTTPConnection(address, timeout=PATIENCE)) as http:
                http.request(method, path, body)
                response = http.getresponse()
                return response.status, response.read().decode().splitlines()[-1]

        try:
            status, job = request("POST", "/", "cats")
            assert status == 202
            assert request("GET", f"/{job}") == (200, '{"state":"done","report":"all about cats"}')
            assert request("GET", "/nightly-typo")[0] == 404
            assert "0 3 * * * in Europe/Berlin" in server.run("schedule", "list", "reports")
            server.run("schedule", "run", "reports", "nightly")
            eventually(lambda: "all about sales" in request("GET", "/nightly")[1])
        finally:
            process.terminate()
        assert process.wait(PATIENCE) == 0
