# SPDX-License-Identifier: Apache-2.0
"""A cluster with a separate control plane, whose contexts list no gateway."""

import json
import socket
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from harness import BINARY, eventually

import margay

Start = Callable[[str], tuple[subprocess.Popen[bytes], dict[str, str]]]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    """Starts servers. Each is returned with what it prints once it is ready."""
    processes: list[subprocess.Popen[bytes]] = []

    def start(args: str) -> tuple[subprocess.Popen[bytes], dict[str, str]]:
        command = [str(BINARY), *args.split(), "--output", "json"]
        process = subprocess.Popen(command, cwd=tmp_path, env={}, stdout=subprocess.PIPE)
        processes.append(process)
        assert process.stdout
        return process, json.loads(process.stdout.readline())

    yield start
    for process in processes:
        process.kill()
        process.communicate()


def test_context_alone_leads_to_the_gateway(tmp_path: Path, start: Start) -> None:
    def run(args: str) -> bool:
        command = [str(BINARY), *args.split()]
        return subprocess.run(command, cwd=tmp_path, env={}).returncode == 0

    assert run("cert cp1 b1 web")
    free = "127.0.0.1:0"
    plane = "controlplane --data catalog --write-context admin.yaml --listen"
    process, ready = start(f"{plane} {free}")
    url = ready["http"]
    _, broker = start(
        f"broker --name b1 --certs certs --data b1 --controlplane {url}"
        f" --listen {free} --http {free} --peer-listen {free}"
    )
    _, gateway = start(
        f"gateway --brokers {broker['address']} --controlplane {url} --ca certs/ca.crt"
        f" --listen {free} --tls-cert certs/web.crt --tls-key certs/web.key"
    )
    eventually(lambda: run("--context admin.yaml cache create c"))

    assert run("--context admin.yaml key create app --grant *:* --context-out app.yaml")
    assert run("--context admin.yaml queue create q")
    with margay.connect(context=tmp_path / "app.yaml") as client, socket.socket() as closed:
        client.queue("q").purge()  # the control plane serves this itself, but is no gateway
        with pytest.raises(margay.MargayError, match="--gateways"):
            client.cache("c").get("k")

        process.terminate()
        process.wait()
        closed.bind(("127.0.0.1", 0))
        dead = f"https://127.0.0.1:{closed.getsockname()[1]}"
        start(f"{plane} {url.removeprefix('https://')} --gateways {dead},{gateway['http']}")
        client.queue("q").purge()
        client.cache("c").put("k", "v")
        entry = client.cache("c").get("k")
        assert entry is not None
        assert entry.text == "v"
