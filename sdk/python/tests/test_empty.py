# SPDX-License-Identifier: Apache-2.0
"""An empty or zero argument never selects what the caller has not named."""

import re
from typing import Any

from conftest import Connect
from harness import eventually
from test_worker import create, running

import margay

EMPTY: list[Any] = ["", b"", None, 0, False, [], (), {}]


def test_empty_argument_selects_nothing(connect: Connect, name: str) -> None:
    client: Any = connect()
    queue: Any = create(client, name, max_attempts=1)
    dead = queue.push("dead").id
    with running(queue.worker("g", lambda _: 1 / 0)):
        eventually(lambda: queue.depth("g").dead == 1)
    queue.pause("g")
    waiting = queue.push("waiting").id
    queue.create_schedule("tick", "job", every=86_400)
    cache = client.cache(name + "-c")
    cache.create()
    cache.put("k", "value")

    # A group of None stands for every group, so the rows replace it.
    calls: dict[str, list[Any]] = {
        "cancel": [queue.cancel, lambda x: queue.cancel(waiting, group="" if x is None else x)],
        "delete": [cache.delete, lambda x: client.cache(x).delete("k")],
        "delete_schedule": [queue.delete_schedule],
        "discard": [
            lambda x: queue.discard("g", x),
            lambda x: queue.discard("g", all=x),
            lambda x: queue.discard("g", [x]),
            lambda x: queue.discard(x, [dead]),
        ],
        "purge": [lambda x: client.queue(x).purge()],
        "redrive": [
            lambda x: queue.redrive("g", x),
            lambda x: queue.redrive("g", all=x),
            lambda x: queue.redrive(x, all=True),
        ],
        "reschedule": [
            lambda x: queue.reschedule(x, delay=60),
            lambda x: queue.reschedule(waiting, at=x),
            lambda x: queue.reschedule(waiting, delay=60, group="" if x is None else x),
        ],
    }
    for method, variants in calls.items():
        for call in variants:
            for empty in EMPTY:
                try:
                    assert call(empty) == 0, (method, empty)
                except (TypeError, ValueError, AttributeError, margay.MargayError):
                    continue
        assert queue.depth("g") == margay.Depth(1, 0, 0, 1, exact=True, paused=True), method
        assert cache.get("k"), method
        assert queue.get_schedule("tick"), method

    destructive = re.compile("cancel|delete|discard|purge|redrive|reschedule|reset|seek|trim")
    handles = (margay.Client, margay.Stream, margay.Cache, margay.Queue)
    assert {m for h in handles for m in dir(h) if destructive.match(m)} == set(calls)
