# SPDX-License-Identifier: Apache-2.0
"""Runs one case of ../../typescript/tools/bench-interfaces.ts, and prints its CPU seconds."""

import asyncio
import itertools
import sys
import time
from pathlib import Path

sys.path[:0] = [str(Path(__file__).parents[1] / "src")]

import margay

context, feature, name, file, *numbers = sys.argv[1:]
count, batch, width = map(int, numbers)
values = Path(file).read_text(encoding="utf-8").split("\n")


async def access() -> None:
    """Puts or gets each key from one of `width` tasks."""
    async with margay.aio.connect(context=context) as client:
        cache, left = client.cache(name), iter(range(count))

        async def loop() -> None:
            for i in left:
                if feature == "put":
                    await cache.put(f"user/{i}", values[i % len(values)])
                elif await cache.get(f"user/{i}") is None:
                    sys.exit(f"user/{i} is missing")

        await asyncio.gather(*(loop() for _ in range(width)))


def work(client: margay.Client) -> None:
    handled = itertools.count(1)

    def handle(message: margay.Message) -> None:
        if message.value and next(handled) == count:
            worker.stop()

    client.queue(name).create_group("python")
    worker = client.queue(name).worker("python", handle)
    worker.run()


def run(client: margay.Client) -> None:
    if feature == "publish":
        for first in range(0, count, batch):
            client.stream(name).publish_batch(
                [values[i % len(values)] for i in range(first, first + batch)]
            )
        return
    if feature == "work":
        work(client)
        return
    if feature == "list":
        seen = sum(1 for entry in client.cache(name).list() if entry.value)
    else:
        with client.stream(name).subscribe(start="earliest") as records:
            seen = sum(1 for record in itertools.islice(records, count) if record.value)
    if seen != count:
        sys.exit(f"read {seen} of {count} values")


began = time.process_time()
if feature in ("put", "get"):
    asyncio.run(access())
else:
    with margay.connect(context=context) as connected:
        run(connected)
print(time.process_time() - began)
