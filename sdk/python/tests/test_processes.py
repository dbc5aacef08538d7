# SPDX-License-Identifier: Apache-2.0
import contextlib
import json
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection

import pytest
from harness import PATIENCE, Server, eventually
from preloaded import CHILDREN
from test_worker import running

import margay


@pytest.mark.parametrize("kind", ["blocking", "asyncio"])
def test_multiprocessing(server: Server, name: str, kind: str) -> None:
    with server.python("-m", "preloaded", kind, name) as process:
        try:
            assert process.wait(PATIENCE) == 0
        finally:
            process.kill()


class Application:
    """A web server in a child process, and its users."""

    def __init__(self, server: Server, client: margay.Client, name: str, command: str) -> None:
        self.jobs, self.counts = client.queue(name), client.cache(name + "c")
        self.jobs.create(shards=1)
        self.jobs.create_group("check", ack_wait="1h")
        self.jobs.create_group("app", ack_wait=2, backoff=0.01, max_attempts=0)
        self.counts.create(shards=1, dedup_window="1h")
        self.pushed: dict[str, str] = {}  # the jobs' values by id, as the responses reported them
        self.requests = [0] * CHILDREN  # by user
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self._port, fd = listener.getsockname()[1], listener.fileno()
            self.process = server.python(*command.format(name=name, fd=fd).split(), keep=[fd])

    def use(self, user: int, ending: threading.Event) -> None:
        while not ending.wait(0.02):
            with contextlib.closing(HTTPConnection("127.0.0.1", self._port, PATIENCE)) as http:
                http.request("POST", f"/{user}")
                job, count = json.load(http.getresponse())
            self.requests[user] += 1
            assert count == self.requests[user]
            self.pushed[job] = f"{user} {count}"

    def count(self, key: str) -> int:
        return self.counts.increment(key, 0)

    def check_jobs(self) -> None:
        assert self.jobs.depth("check").ready == sum(self.requests)
        seen: list[margay.Message] = []
        with running(self.jobs.worker("check", seen.append, concurrency=4)):
            eventually(lambda: len(seen) == sum(self.requests))
        assert {message.id: message.text for message in seen} == self.pushed


GUNICORN = "-m gunicorn --preload -w 4 --timeout 0 -b fd://{fd} preloaded:application('{name}')"
UVICORN = "-m fastapi_app {name} {fd}"


def test_web_applications_work_through_a_restart(server: Server, name: str) -> None:
    """Both run at once, so that a joined cluster has to fail over only once."""
    with contextlib.ExitStack() as stack:
        client = stack.enter_context(margay.connect(context=server.context))
        threads = stack.enter_context(ThreadPoolExecutor(2 * CHILDREN))
        apps: list[Application] = []
        for command in GUNICORN, UVICORN:
            apps.append(Application(server, client, f"{name}-{len(apps)}", command))
            stack.callback(stack.enter_context(apps[-1].process).terminate)
        ending = threading.Event()
        stack.callback(ending.set)
        users = [threads.submit(app.use, n, ending) for app in apps for n in range(CHILDREN)]

        def progress() -> None:
            goals = [(app, n, done + 10) for app in apps for n, done in enumerate(app.requests)]
            eventually(
                lambda: (
                    all(app.requests[n] >= goal for app, n, goal in goals)
                    or any(user.done() for user in users)
                )
            )

        progress()
        server.kill()
        server.start()
        progress()
        ending.set()
        for user in users:
            user.result()
        for app in apps:
            app.check_jobs()
            assert app.count("starts") == 1
        fastapi = apps[1]
        eventually(lambda: fastapi.jobs.depth("app") == margay.Depth(0, 0, 0, 0, True, False))
        assert fastapi.count("handled") == sum(fastapi.requests)
