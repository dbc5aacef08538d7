# SPDX-License-Identifier: Apache-2.0
"""Runs one case of ../../typescript/tools/bench-interfaces.ts, and prints its CPU seconds."""

import argparse
import asyncio
import itertools
import sys
import time
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path

sys.path[:0] = [str(Path(__file__).parents[1] / "src")]

import margay

parser = argparse.ArgumentParser()
for flag in "--feature", "--log", "--values", "--count", "--width":
    parser.add_argument(flag, required=True)
flags = parser.parse_args()
name, count = flags.log, int(flags.count)
values = Path(flags.values).read_text(encoding="utf-8").split("\n")  # one batch


async def operate() -> None:
    """Performs the operations of a feature that has no batches, from concurrent tasks."""
    async with margay.aio.connect() as client:
        cache, queue, left = client.cache(name), client.queue(name), iter(range(count))
        operations: dict[str, Callable[[int, str], Awaitable[object]]] = {
            "put": lambda i, value: cache.put(f"user/{i}", value),
            "get": lambda i, _: cache.get(f"user/{i}"),
            "increment": lambda i, _: cache.increment(f"count/{i}"),
            "call": lambda _, value: queue.call(value),
            "schedule": lambda i, value: queue.create_schedule(f"py-{i}", value, cron="@yearly"),
        }

        async def loop() -> None:
            for i in left:
                if not await operations[flags.feature](i, values[i % len(values)]):
                    sys.exit(f"operation {i} has no result")

        await asyncio.gather(*(loop() for _ in range(int(flags.width))))


def publish(client: margay.Client) -> None:
    for _ in range(0, count, len(values)):
        client.stream(name).publish_batch(values)


def work(client: margay.Client) -> None:
    handled = itertools.count(1)

    def handle(message: margay.Message) -> None:
        if message.value and next(handled) == count:
            worker.stop()

    client.queue(name).create_group("python")
    worker = client.queue(name).worker("python", handle)
    worker.run()


def drain(items: Iterable[margay.Record | margay.Entry]) -> None:
    seen = sum(itertools.islice((1 for item in items if item.value), count))
    if seen != count:
        sys.exit(f"read {seen} of {count} values")


blocking: dict[str, Callable[[margay.Client], None]] = {
    "publish": publish,
    "replay": lambda client: drain(client.stream(name).subscribe(start="earliest")),
    "list": lambda client: drain(client.cache(name).list()),
    "watch": lambda client: drain(client.cache(name).watch()),
    "work": work,
}

began = time.process_time()
if flags.feature in blocking:
    with margay.connect() as connected:
        blocking[flags.feature](connected)
else:
    asyncio.run(operate())
print(time.process_time() - began)
