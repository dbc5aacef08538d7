# SPDX-License-Identifier: Apache-2.0
import socket
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from harness import PATIENCE, Server
from preloaded import CALLS, CHILDREN

import margay


@pytest.mark.parametrize("kind", ["blocking", "asyncio"])
def test_multiprocessing(server: Server, name: str, kind: str) -> None:
    with server.python("-m", "preloaded", kind, name) as process:
        try:
            assert process.wait(PATIENCE) == 0
        finally:
            process.kill()


def test_preloading_gunicorn(server: Server, name: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        command = ["-m", "gunicorn", "--preload", "--workers", str(CHILDREN)]
        command += ["--bind", f"fd://{listener.fileno()}", f"preloaded:application({name!r})"]
        process = server.python(*command, keep=[listener.fileno()])

    def values(n: int) -> set[str]:
        with httpx.Client(timeout=PATIENCE, verify=False) as http:
            return {http.get(f"{url}/user-{n}").text for _ in range(CALLS)}

    with process, ThreadPoolExecutor(CHILDREN) as threads:
        try:
            got = list(threads.map(values, range(CHILDREN)))
        finally:
            process.terminate()
    assert got == [{f"value-{n}"} for n in range(CHILDREN)]
    with margay.connect(context=server.context) as client:
        assert client.stream(name + "s").publish("last").offset == 1 + CHILDREN * CALLS
