# SPDX-License-Identifier: Apache-2.0
"""Measures how fast a worker with the default settings settles a backlog, on its own node."""

import argparse
import asyncio
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

sys.path[:0] = [str(Path(__file__).parents[1] / name) for name in ("src", "tests")]

from harness import Server

import margay


def consume(server: Server, total: int) -> None:
    def handle(message: margay.Message) -> None:
        nonlocal total
        total -= len(message.value) > 0
        if total == 0:
            worker.stop()

    with margay.connect(context=server.context) as client:
        worker = client.queue("bench").worker("blocking", handle)
        worker.run()


async def consume_async(server: Server, total: int) -> None:
    async def handle(message: margay.Message) -> None:
        nonlocal total
        total -= len(message.value) > 0
        if total == 0:
            worker.stop()

    async with margay.aio.connect(context=server.context) as client:
        worker = client.queue("bench").worker("asyncio", handle)
        await worker.run()


def measure(server: Server, total: int) -> None:
    runs: dict[str, Callable[[], None]] = {
        "blocking": lambda: consume(server, total),
        "asyncio": lambda: asyncio.run(consume_async(server, total)),
    }
    with margay.connect(context=server.context) as client:
        queue = client.queue("bench")
        queue.create()
        for group in runs:
            queue.create_group(group)
        for sent in range(0, total, 1000):
            queue.push_batch(["x" * 128] * min(1000, total - sent))
    for group, run in runs.items():
        began, cpu = time.monotonic(), time.process_time()
        run()
        took, cpu = time.monotonic() - began, time.process_time() - cpu
        if (acked := server.group("bench", group)["acked"]) != total:
            sys.exit(f"{group}: {acked} of {total} messages were acked")
        print(
            f"python {group}: {total / took:.0f} messages/s, {cpu / total * 1e6:.0f} µs of CPU each"
        )


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("messages", type=int, nargs="?", default=200_000)
messages = parser.parse_args().messages
with tempfile.TemporaryDirectory() as home:
    node = Server(Path(home))
    try:
        measure(node, messages)
    finally:
        node.kill()
