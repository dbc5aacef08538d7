# SPDX-License-Identifier: Apache-2.0
"""A real `margay serve`, three joined ones, and a proxy that breaks its responses."""

import contextlib
import json
import math
import os
import re
import select
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from http.client import HTTPConnection
from pathlib import Path

import margay
from margay._config import read_context

BINARY = os.environ.get("MARGAY_TEST_BINARY") or Path(__file__).parents[3] / "bin" / "margay"
JOINED = bool(os.environ.get("MARGAY_TEST_JOINED"))  # the tests use a Cluster
PATIENCE = 120  # seconds; only a failing test waits this long


def eventually(condition: Callable[[], object], every: float = 0.05) -> None:
    end = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < end, "timed out"
        time.sleep(every)


class Server:
    """A node with its own home directory. It keeps its ports across restarts."""

    def __init__(self, home: Path, *flags: str) -> None:
        home.mkdir(exist_ok=True)
        self.home = home
        self._flags = flags
        self.context = home / "data" / "context.yaml"
        self.url = ""
        self._listen = self._http = "127.0.0.1:0"
        self.start()

    def start(self) -> None:
        command = [str(BINARY), "serve", "--data", "data", "--output", "json"]
        command += ["--listen", self._listen, "--http", self._http, *self._flags]
        # By default, these ports of a joined node would follow from the one that is now fixed.
        command += ["--set", "cluster.control_listen=127.0.0.1:0"]
        command += ["--set", "cluster.peer_listen=127.0.0.1:0"]
        end = time.monotonic() + PATIENCE
        while True:
            with (self.home / "log").open("a") as log:
                self.process = subprocess.Popen(
                    command, cwd=self.home, env=self.env, stdout=subprocess.PIPE, stderr=log
                )
            assert self.process.stdout
            if line := self.process.stdout.readline():
                break
            self.process.communicate()
            # While the node was down, the system may have given its port to a client's socket.
            text = (self.home / "log").read_text()
            assert "address already in use" in text.splitlines()[-1], text
            assert time.monotonic() < end, text
            time.sleep(0.5)
        ready = json.loads(line)
        self.url = ready["http"]
        self._listen, self._http = (ready[k].partition("://")[2] for k in ("address", "http"))

    @property
    def env(self) -> dict[str, str]:
        return {"HOME": str(self.home)}

    def kill(self) -> None:
        self.process.kill()
        self.process.communicate()

    def stop(self) -> None:
        self.process.terminate()
        self.process.communicate()

    def close(self) -> None:
        self.kill()

    def python(self, *args: str, keep: Sequence[int] = ()) -> subprocess.Popen[str]:
        """Starts an interpreter that finds the client and this server, and has the descriptors."""
        path = os.pathsep.join([str(Path(margay.__file__).parents[1]), str(Path(__file__).parent)])
        env = self.env | {"PYTHONPATH": path, "MARGAY_CONTEXT": str(self.context)}
        return subprocess.Popen(
            [sys.executable, *args], env=env, stdout=subprocess.PIPE, text=True, pass_fds=keep
        )

    def run(self, *args: str) -> str:
        command = [str(BINARY), "--timeout", "60s", *args]
        return subprocess.check_output(command, env=self.env, cwd=self.home, text=True).strip()

    def group(self, queue: str, group: str = "g") -> dict[str, int]:
        """Returns a group's counts and totals."""
        path = f"/v1/tenants/default/namespaces/default/queues/{queue}/groups/{group}"
        key = read_context(self.home / "data" / "context.yaml")["api_key"]
        end = time.monotonic() + PATIENCE
        while True:
            with contextlib.closing(HTTPConnection(self._http, timeout=PATIENCE)) as http:
                http.request("GET", path, headers={"Authorization": f"Bearer {key}"})
                info = json.load(http.getresponse())
            if "totals" in info:  # after a restart, the shard may not have a leader yet
                break
            assert time.monotonic() < end, info
            time.sleep(0.1)
        return dict(info | info["totals"])


class Cluster(Server):
    """Three joined nodes, of which this is the first. Its context is one for another host."""

    def __init__(self, home: Path) -> None:
        super().__init__(home)
        invitation = self.run("node", "invite", "--count", "2", "--output", "raw")
        self.nodes = [self, *(Server(home / name, "--join", invitation) for name in "bc")]
        self.await_health()
        context = self.run("key", "create", "app", "--grant", "*:*", "--context-out", "-")
        # On another host, the node's loopback port belongs to some other program.
        self._other = socket.create_server(("127.0.0.1", 0))
        # A stored context may list that port first.
        plain = f"http://127.0.0.1:{self._other.getsockname()[1]}"
        context, found = re.subn(r"http: (?=https:)", f"http: {plain},", context)
        assert (found, context.count("https://")) == (1, 3)
        self.context = home / "remote.yaml"
        self.context.write_text(context)

    def await_health(self) -> None:
        def healthy() -> bool:
            command = [str(BINARY), "status", "--output", "json"]
            output = subprocess.run(command, env=self.env, capture_output=True).stdout
            status = json.loads(output or "{}")
            voters = [n for n in status.get("nodes", ()) if n.get("voter") and n["state"] == "up"]
            return status.get("verdict") == "healthy" and len(voters) == 3

        eventually(healthy, every=0.2)

    def close(self) -> None:
        for node in self.nodes:
            node.kill()
        with self._other:
            assert not select.select([self._other], [], [], 0)[0], "another program got the key"


class Proxy:
    """Passes connections to a server, and breaks the responses to chosen requests."""

    def __init__(self, url: str) -> None:
        self.lose: list[bytes] = []  # the next request with the first text loses its response
        self.hang = False  # a lost response leaves its connection open
        self.hold: list[bytes] = []  # the next request with the first text is reset, and kept
        self.held: list[bytes] = []
        self.rate = math.inf  # bytes a second, for each connection and direction
        self.requests = 0
        self._target = ("127.0.0.1", int(url.rpartition(":")[2]))
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 15)  # as a link holds
        self._sockets = [self._listener]
        self.url = f"{url.partition(':')[0]}://127.0.0.1:{self._listener.getsockname()[1]}"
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
                self.requests += data.count(b" HTTP/1.1\r\n")
                time.sleep(len(data) / self.rate)
                if self.hold and self.hold[0] in data:
                    self.hold.pop(0)
                    self.held.append(data)
                    break
                if self.lose and self.lose[0] in data:
                    self.lose.pop(0)
                    doomed.set()
                far.sendall(data)
        _shut(near, far)

    def _responses(self, near: socket.socket, far: socket.socket, doomed: threading.Event) -> None:
        with contextlib.suppress(OSError):
            while (data := far.recv(1 << 16)) and not doomed.is_set():
                time.sleep(len(data) / self.rate)
                near.sendall(data)
        if not (doomed.is_set() and self.hang):
            _shut(near, far)

    def deliver(self) -> int:
        """Sends the oldest held request to the server, and returns the status of its response."""
        with socket.create_connection(self._target, PATIENCE) as far:
            far.sendall(self.held.pop(0))
            return int(far.recv(1 << 16).split()[1])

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
