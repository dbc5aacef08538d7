# SPDX-License-Identifier: Apache-2.0
"""A producer, a counter, locks, a durable reader and both workers, for `margay cluster chaos`.

See ../../chaos.sh. The run checks the history; the program fails if a message or record is wrong.
"""

import asyncio
import itertools
import json
import logging
import os
import random
import signal
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).parents[1] / "src"))

import margay

DRAIN = 45  # seconds; the run allows 60
logging.basicConfig(format="python %(asctime)s %(message)s")
history = os.open(os.environ["CHAOS_HISTORY"], os.O_WRONLY | os.O_APPEND)
stopping = threading.Event()
pushed: set[str] = set()  # acknowledged values
handled: dict[str, str] = {}  # the id of each value
read: list[str] = []
faults: list[str] = []
lock = threading.Lock()
numbers = itertools.count()


def record(kind: str, name: str, **fields: object) -> None:
    os.write(history, json.dumps({"type": kind, "id": name, **fields}).encode() + b"\n")


def track(values: list[str], write: Callable[..., object], *args: object) -> None:
    for value in values:
        record("invoke", value, op="push", log="python", key=value, value=value)
    try:
        write(*args)
        result = "ok"
    except margay.MargayError as error:
        logging.warning("a write failed: %s", error)
        result = "unknown" if error.may_have_happened else "fail"
    for value in values:
        record(result, value)
    pushed.update(values if result == "ok" else ())


def produce(queue: margay.Queue) -> None:
    """Alternates between a lone push, a batch, and enough concurrent pushes to share a request."""

    def push(value: str) -> None:
        track([value], lambda: queue.push(value, key=value))

    with ThreadPoolExecutor(8) as threads:
        for n in itertools.takewhile(lambda _: not stopping.wait(0.05), itertools.count()):
            values = [f"py-{n}-{i}" for i in range((1, 4, 8)[n % 3])]
            if n % 3 == 1:
                track(values, queue.push_batch, [margay.NewRecord(v, v) for v in values])
            else:
                list(threads.map(push, values))


def count(cache: margay.Cache) -> None:
    """Increments alone, so each sum must follow the last unless an outcome was unknown."""
    expected: int | None = 1
    while not stopping.wait(0.1):
        try:
            total = cache.increment("n")
        except margay.MargayError as error:
            expected = None if error.may_have_happened else expected
            continue
        if expected not in (None, total):
            faults.append(f"an increment returned {total}, not {expected}")
        expected = total + 1


def perform(call: Callable[[], Any], op: str, **fields: object) -> Any:
    """Records a read or a conditional write. Returns its result, or None after an error."""
    name = f"py-{op}-{next(numbers)}"
    record("invoke", name, op=op, **fields)
    try:
        result = call()
    except margay.MargayError as error:
        record("unknown" if error.may_have_happened else "fail", name)
        return None
    if op in ("get", "holder"):
        found = {"version": result.version, "value": result.text} if result else {"version": 0}
        record("ok", name, **found)
    else:
        record("ok" if result else "fail", name, version=result if op == "put" else None)
    return result


def contend(locks: margay.Cache, me: str) -> None:
    """Takes and releases a lock that the TypeScript program wants too."""
    on_lock = partial(perform, log="locks", key="lock")
    while not stopping.wait(random.uniform(0.05, 0.3)):
        value = f"{me}-{next(numbers)}"
        take = partial(locks.compare_and_set, "lock", value, version=0)
        if on_lock(take, "lock", value=value):
            time.sleep(0.1)
        # An earlier attempt whose outcome was unknown may have taken the lock too.
        entry = on_lock(partial(locks.get, "lock"), "holder")
        if entry and entry.text.startswith(me):
            release = partial(locks.delete, "lock", version=entry.version)
            on_lock(release, "unlock", value=entry.text)


def swap(registers: margay.Cache) -> None:
    """Replaces the version that it has read, of a key that the TypeScript program changes too."""
    while not stopping.wait(0.1):
        key = str(int(time.time() / 30))  # short histories are quick to check
        entry = perform(partial(registers.get, key), "get", log="registers", key=key)
        version, value = entry.version if entry else 0, f"py-{next(numbers)}"
        write = partial(registers.compare_and_set, key, value, version=version)
        perform(write, "put", log="registers", key=key, value=value, if_version=version)


def follow(stream: margay.Stream) -> None:
    try:
        for item in stream.subscribe("reader", start="earliest"):
            read.append(item.text)
    except margay.MargayError as error:
        faults.append(f"the subscription ended: {error}")


def process(message: margay.Message) -> None:
    if random.random() < 0.02:
        raise margay.Retry(0.1)
    with lock:  # delivery is at least once, so only the first counts as the side effect
        value = message.text
        if value not in handled:
            record("invoke", "do-" + value, op="process", log="python", key=value, value=value)
            record("ok", "do-" + value)
        if handled.setdefault(value, message.id) != message.id:
            faults.append(f"{value} is stored at {handled[value]} and at {message.id}")


def duration() -> float:
    return 6 if random.random() < 0.002 else 0.01  # a few outlast their claims


def handle(message: margay.Message) -> None:
    time.sleep(duration())
    process(message)


async def work_async(drained: threading.Event) -> None:
    async def handle(message: margay.Message) -> None:
        await asyncio.sleep(duration())
        process(message)

    async with margay.aio.connect(url=os.environ["CHAOS_GATEWAY"]) as client:
        worker = client.queue("python").worker("workers", handle, concurrency=8)
        stop = asyncio.create_task(asyncio.to_thread(drained.wait))
        stop.add_done_callback(lambda _: worker.stop(1))
        await worker.run()


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: stopping.set())
    client = margay.connect(url=os.environ["CHAOS_GATEWAY"])
    queue, cache = client.queue("python"), client.cache("python-counter")
    queue.create(shards=3, dedup_window="10m")  # it must outlast retries even if a clock jumps
    locks, registers = client.cache("locks"), client.cache("registers")
    for each in cache, locks, registers:
        each.create(dedup_window="10m")
    queue.create_group("workers", ack_wait="5s", max_attempts=0, backoff=["100ms"])
    queue.create_group("audit")  # never consumes, so the final check finds every message
    worker, drained = queue.worker("workers", handle, concurrency=8), threading.Event()
    threading.Thread(target=follow, args=(client.stream("python"),), daemon=True).start()
    with ThreadPoolExecutor(7) as threads:
        workers = [threads.submit(worker.run), threads.submit(asyncio.run, work_async(drained))]
        try:
            for writer in (
                threads.submit(produce, queue),
                threads.submit(count, cache),
                threads.submit(contend, locks, "py-a"),
                threads.submit(contend, locks, "py-b"),
                threads.submit(swap, registers),
            ):
                writer.result()
            end = time.monotonic() + DRAIN
            while pushed - (handled.copy().keys() & read[:]) and time.monotonic() < end:
                time.sleep(0.1)
        finally:
            stopping.set()
            drained.set()
            worker.stop(1)
        for done in workers:
            done.result()
    if missed := pushed - (handled.keys() & read[:]):
        faults.append(f"{len(missed)} messages were not handled or not read, such as {min(missed)}")
    if repeats := len(read) - len(set(read)):
        faults.append(f"the subscription repeated {repeats} records")
    print(f"python: {len(pushed)} acknowledged, {len(handled)} handled, {len(read)} read")
    sys.exit("\n".join(faults[:10]) or None)


main()
