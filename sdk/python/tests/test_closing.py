# SPDX-License-Identifier: Apache-2.0
"""Closing a client while its workers run."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import Connect
from harness import PATIENCE, Server, eventually
from test_worker import create

import margay
from margay import Message


@pytest.mark.parametrize("stops", [True, False])
def test_close_lets_a_running_job_settle(
    connect: Connect, server: Server, name: str, stops: bool
) -> None:
    client = connect()
    queue = create(client, name)
    queue.push("job")
    started = threading.Event()

    def handle(_: Message) -> None:
        started.set()
        time.sleep(1)  # for a wrong client to close first
        queue.push("result", delay=3600)  # the client is still open

    worker = queue.worker("g", handle)
    with ThreadPoolExecutor(1) as thread:
        done = thread.submit(worker.run)
        assert started.wait(PATIENCE)
        if stops:
            worker.stop()
        client.close()
        counts = server.group(name)
        assert (counts["acked"], counts["failed_attempts"]) == (1, 0)
        done.result(PATIENCE)


def test_close_waits_no_longer_than_the_grace(connect: Connect, server: Server, name: str) -> None:
    client = connect()
    queue = create(client, name)
    queue.push("job")
    seen: list[Message] = []
    gate = threading.Event()

    def handle(message: Message) -> None:
        seen.append(message)
        gate.wait(PATIENCE)

    worker = queue.worker("g", handle)
    with ThreadPoolExecutor(1) as thread:
        thread.submit(worker.run)
        eventually(lambda: seen)
        worker.stop(grace=0.2)
        client.close()
        counts = server.group(name)
        gate.set()
    assert seen[0].claim_lost
    assert (counts["acked"], counts["in_flight"], counts["failed_attempts"]) == (0, 0, 0)


def test_handler_may_close_its_client(server: Server, name: str) -> None:
    client = margay.connect(context=server.context)
    queue = create(client, name)
    queue.push("job")
    queue.worker("g", lambda _: client.close()).run()
    assert server.group(name)["acked"] == 1
    with pytest.raises(RuntimeError, match="closed"):
        queue.depth("g")


def test_asynchronous_handler_may_close_its_client(server: Server, name: str) -> None:
    async def main() -> None:
        client = margay.aio.connect(context=server.context)
        queue = client.queue(name)
        await queue.create()
        await queue.push("job")
        await queue.worker("g", lambda _: client.aclose(), create_group=True).run()
        with pytest.raises(RuntimeError, match="closed"):
            await queue.depth("g")

    asyncio.run(main())
    assert server.group(name)["acked"] == 1
