# SPDX-License-Identifier: Apache-2.0
import asyncio
import threading
import time

from conftest import Connect
from harness import PATIENCE, Server, eventually
from test_worker import create, running

import margay
from margay import Message

REASON = "the handler exceeded its time limit of 0.05s"


def test_attempt_fails_while_its_handler_still_runs(connect: Connect, name: str) -> None:
    queue = create(connect(), name, max_attempts=2)
    queue.push("job")
    seen: list[Message] = []
    gate = threading.Event()

    def handle(message: Message) -> None:
        seen.append(message)
        gate.wait(PATIENCE)

    with running(queue.worker("g", handle, concurrency=2, time_limit=0.05)):
        eventually(lambda: queue.depth("g").dead == 1)
        gate.set()
    assert all(message.claim_lost for message in seen)
    assert [(d.attempts, d.error) for d in queue.dead_letters("g")] == [(2, REASON)]


def test_handler_within_its_limit_is_acked(connect: Connect, server: Server, name: str) -> None:
    queue = create(connect(), name, max_attempts=1)
    queue.push_batch(range(5))
    with running(queue.worker("g", lambda _: time.sleep(0.01), time_limit=PATIENCE)):
        eventually(lambda: server.group(name)["acked"] == 5)


def test_coroutine_is_cancelled_and_its_result_ignored(server: Server, name: str) -> None:
    cancelled = []

    async def handle(message: Message) -> None:
        if message.text == "blocks":
            time.sleep(0.06)  # noqa: ASYNC251
            return
        try:
            await asyncio.sleep(3600)
        except asyncio.CancelledError:
            cancelled.append(message.text)
            if message.text == "raises":
                raise

    async def main() -> None:
        async with margay.aio.connect(context=server.context) as client:
            worker = client.queue(name).worker("g", handle, time_limit=0.05)
            run = asyncio.create_task(worker.run())
            await asyncio.to_thread(eventually, lambda: queue.depth("g").dead == 3)
            worker.stop()
            await run

    with margay.connect(context=server.context) as client:
        queue = create(client, name, max_attempts=1)
        queue.push_batch(["raises", "blocks", "returns"])
        asyncio.run(main())
        assert [dead.error for dead in queue.dead_letters("g")] == [REASON] * 3
    assert sorted(cancelled) == ["raises", "returns"]
