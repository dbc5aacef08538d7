# SPDX-License-Identifier: Apache-2.0
"""Programs that use a client, and then fork. See test_processes.py."""

import asyncio
import json
import multiprocessing
import signal
import sys
from collections.abc import Callable, Iterable
from itertools import islice
from typing import Any

from harness import PATIENCE

import margay

CHILDREN, CALLS = 4, 50


def prepare(client: margay.Client, name: str) -> tuple[margay.Cache, margay.Stream]:
    cache, stream = client.cache(name), client.stream(name + "s")
    cache.create()
    stream.create(shards=1)
    for n in range(CHILDREN):
        cache.put(f"user-{n}", f"value-{n}")
    stream.publish("parent")
    return cache, stream


def in_children(work: Callable[[int], object]) -> None:
    fork = multiprocessing.get_context("fork")
    children = [fork.Process(target=work, args=(n,)) for n in range(CHILDREN)]
    for child in children:
        child.start()
    for child in children:
        child.join()
    assert [child.exitcode for child in children] == [0] * CHILDREN


def blocking(name: str) -> None:
    client = margay.connect()
    cache, stream = prepare(client, name)
    changes = cache.watch(snapshot=False).__enter__()

    def work(n: int) -> None:
        signal.alarm(PATIENCE)  # a child that waits for a lost response must not outlive the test
        for call in range(CALLS):
            entry = cache.get(f"user-{n}")
            assert entry
            assert entry.text == f"value-{n}"
            assert not stream.publish(f"{n}/{call}").duplicate
        cache.put(f"done-{n}", "")
        assert len({change.key for change in islice(changes, CHILDREN)}) == CHILDREN
        changes.close()
        client.close()

    in_children(work)
    assert len({change.key for change in islice(changes, CHILDREN)}) == CHILDREN
    assert stream.publish("parent").offset == 1 + CHILDREN * CALLS


def asynchronous(name: str) -> None:
    prepare(margay.connect(), name)
    client = margay.aio.connect(retry_for=0)  # a connection that a child has broken is an error
    cache, stream = client.cache(name), client.stream(name + "s")

    async def work(n: int) -> None:
        entries = await asyncio.gather(*(cache.get(f"user-{n}") for _ in range(CALLS)))
        assert {entry and entry.text for entry in entries} == {f"value-{n}"}
        await asyncio.gather(*(stream.publish(f"{n}/{call}") for call in range(CALLS)))

    loop = asyncio.new_event_loop()
    loop.run_until_complete(work(0))
    in_children(lambda n: asyncio.run(work(n)))
    loop.run_until_complete(work(0))
    assert asyncio.run(stream.publish("parent")).offset == 1 + (CHILDREN + 2) * CALLS


def application(name: str) -> Callable[..., Iterable[bytes]]:
    """Returns a WSGI application that responds as the one in fastapi_app.py does."""
    client = margay.connect()
    jobs, counts = client.queue(name), client.cache(name + "c")
    jobs.create()
    counts.increment("starts")  # the children inherit a connection and a producer

    def respond(environ: dict[str, Any], start: Callable[..., object]) -> Iterable[bytes]:
        user = environ["PATH_INFO"][1:]
        count = counts.increment(user)
        job = jobs.push(f"{user} {count}")
        entry = counts.get(user)
        start("200 OK", [])
        return [json.dumps([job.id, entry and entry.json()]).encode()]

    return respond


if __name__ == "__main__":
    {"blocking": blocking, "asyncio": asynchronous}[sys.argv[1]](sys.argv[2])
