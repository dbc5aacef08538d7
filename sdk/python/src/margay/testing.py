# SPDX-License-Identifier: Apache-2.0
"""A throwaway Margay node for tests. `margay.pytest_plugin` offers it as a fixture."""

from __future__ import annotations

import atexit
import json
import os
import shutil
import subprocess
import tempfile
import threading
from pathlib import Path

from typing_extensions import Self, Unpack

from . import aio
from ._blocking import Client, connect
from ._config import Options, read_context

__all__ = ["Node"]

_START_TIMEOUT = 60  # seconds


class Node:
    """Starts `margay serve` on free loopback ports, with its data in a temporary directory.

    `binary` is the server; the default is `margay` in PATH. The node reads none of the user's
    settings, and leaves their contexts alone. Close it, or use `with`.

    Attributes:
        url: The gateway.
        env: The variables that point `margay.connect()`, here or in a child process, at the node.
    """

    def __init__(self, binary: str | os.PathLike[str] = "margay") -> None:
        program = shutil.which(os.fspath(binary))
        if program is None:
            raise FileNotFoundError(f"start a node: cannot run {binary}: install Margay's server")
        self._home = Path(tempfile.mkdtemp(prefix="margay-"))
        self._owner = os.getpid()
        self._process: subprocess.Popen[bytes] | None = None
        atexit.register(self.close)
        try:
            self.url = self._start(os.path.abspath(program))
            self._context = self._home / "data" / "context.yaml"
            self._token: str = read_context(self._context)["api_key"]
        except BaseException:
            self.close()
            raise
        # Each would override the context, so empty ones hide those of a real cluster.
        self.env = dict.fromkeys(["MARGAY_ADDRESS", "MARGAY_TOKEN", "MARGAY_CA"], "")
        self.env["MARGAY_CONTEXT"] = str(self._context)

    def _start(self, program: str) -> str:
        command = [program, "serve", "--data", "data", "--output", "json"]
        command += ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]
        env = {k: v for k, v in os.environ.items() if not k.startswith(("MARGAY_", "XDG_"))}
        env |= dict.fromkeys(["HOME", "USERPROFILE", "APPDATA", "LOCALAPPDATA"], str(self._home))
        with (self._home / "log").open("w") as log:
            process = self._process = subprocess.Popen(
                command, cwd=self._home, env=env, stdout=subprocess.PIPE, stderr=log
            )
        assert process.stdout
        deadline = threading.Timer(_START_TIMEOUT, process.kill)
        deadline.start()
        try:
            ready = process.stdout.readline()
        finally:
            deadline.cancel()
        if not ready:
            output = (self._home / "log").read_text(errors="replace")
            raise RuntimeError(f"start a node: {program} did not become ready: {output}")
        return str(json.loads(ready)["http"])

    def connect(self, **options: Unpack[Options]) -> Client:
        """Returns a client of the node, with all permissions."""
        return connect(**self._options(options))

    def connect_aio(self, **options: Unpack[Options]) -> aio.Client:
        """Like `connect`, for asyncio."""
        return aio.connect(**self._options(options))

    def _options(self, given: Options) -> Options:
        return {"context": self._context, "url": self.url, "token": self._token, **given}

    def close(self) -> None:
        """Ends the node and deletes its data."""
        if self._owner != os.getpid():  # a forked child must leave it to its parent
            return
        atexit.unregister(self.close)
        process, self._process = self._process, None
        if process:
            with process:  # closes its output, and waits
                process.kill()
        shutil.rmtree(self._home, ignore_errors=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
