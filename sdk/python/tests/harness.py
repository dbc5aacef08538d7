# SPDX-License-Identifier: Apache-2.0
"""A real `margay serve`, and a proxy that breaks its responses."""

import contextlib
import json
import os
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path

BINARY = os.environ.get("MARGAY_TEST_BINARY") or Path(__file__).parents[3] / "bin" / "margay"
PATIENCE = 120  # seconds; only a failing test waits this long


def eventually(condition: Callable[[], object]) -> None:
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, "timed out"
        time.sleep(0.02)


class Server:
    """A node with its own home directory. It keeps its ports across restarts."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.context = home / "data" / "context.yaml"
        self.url = ""
        self._listen = self._http = "127.0.0.1:0"
        self.start()

    def start(self) -> None:
        command = [str(BINARY), "serve", "--data", "data", "--output", "json"]
        command += ["--listen", self._listen, "--http", self._http]
        with (self.home / "log").open("a") as log:
            self.process = subprocess.Popen(
                command, cwd=self.home, env=self.env, stdout=subprocess.PIPE, stderr=log
            )
        assert self.process.stdout
        line = self.process.stdout.readline()
        assert line, (self.home / "log").read_text()
        ready = json.loads(line)
        self.url = ready["http"]
        self._listen, self._http = (ready[k].partition("://")[2] for k in ("address", "http"))

    @property
    def env(self) -> dict[str, str]:
        return {"HOME": str(self.home)}

    def kill(self) -> None:
        self.process.kill()
        self.process.communicate()

    def run(self, *args: str) -> str:
        command = [str(BINARY), "--timeout", "60s", *args]
        return subprocess.check_output(command, env=self.env, cwd=self.home, text=True).strip()

    def group(self, queue: str, group: str = "g") -> dict[str, int]:
        """Returns a group's counts and totals."""
        info = json.loads(self.run("group", "info", queue, group, "--output", "json"))
        return dict(info | info["totals"])


class Proxy:
    """Passes connections to a server, and breaks the responses to chosen requests."""

    def __init__(self, url: str) -> None:
        self.lose: list[bytes] = []  # the next request with the first text loses its response
        self.hang = False  # a lost response leaves its connection open
        self._target = ("127.0.0.1", int(url.rpartition(":")[2]))
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets = [self._listener]
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                near, _ = self._listener.accept()
                self._sockets.append(near)
                self._sockets.append(far := socket.create_connection(self._target))
                doomed = threading.Event()
                for pump in self._requests, self._responses:
                    threading.Thread(target=pump, args=(near, far, doomed), daemon=True).start()

    def _requests(self, near: socket.socket, far: socket.socket, doomed: threading.Event) -> None:
        with contextlib.suppress(OSError):
            while data := near.recv(1 << 16):
                if self.lose and self.lose[0] in data:
                    self.lose.pop(0)
                    doomed.set()
                far.sendall(data)
        _shut(near, far)

    def _responses(self, near: socket.socket, far: socket.socket, doomed: threading.Event) -> None:
        with contextlib.suppress(OSError):
            while (data := far.recv(1 << 16)) and not doomed.is_set():
                near.sendall(data)
        if not (doomed.is_set() and self.hang):
            _shut(near, far)

    def disconnect(self) -> None:
        _shut(*self._sockets[1:])

    def close(self) -> None:
        _shut(*self._sockets)
        for each in self._sockets:
            each.close()


def _shut(*sockets: socket.socket) -> None:
    for each in sockets:
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)
