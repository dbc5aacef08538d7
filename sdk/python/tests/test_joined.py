# SPDX-License-Identifier: Apache-2.0
"""Runs with MARGAY_TEST_JOINED=1."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from typing import cast

from conftest import Blocking
from harness import PATIENCE, Cluster, eventually

import margay
from margay._config import read_context


class Workload:
    """Uses every kind of operation, and checks each result."""

    def __init__(self, client: margay.Client, name: str) -> None:
        self.client = client
        self.queue, self.cache = client.queue(name), client.cache(name + "c")
        self.stream = client.stream(name + "s")
        for log in self.queue, self.cache, self.stream:
            log.create(shards=1)
        self.queue.create_group("g", ack_wait=2, max_attempts=0)
        self.handled: set[str] = set()
        self.worker = self.queue.worker("g", lambda message: self.handled.add(message.text))
        self.rounds = 0
        self.ending = threading.Event()

    def run(self) -> None:
        with self.cache.watch(snapshot=False) as changes, self.stream.subscribe("d") as records:
            while not self.ending.wait(0.02):
                n = self.rounds
                assert self.queue.push(str(n)).offset == n
                assert self.stream.publish(str(n)).offset == n
                assert self.cache.increment("n") == n + 1
                entry = self.cache.get("n")
                assert entry
                assert [entry.text, *(c.text for c in islice(changes, 1))] == [str(n + 1)] * 2
                assert next(records).text == str(n)
                self.rounds += 1


def test_clients_carry_on_while_each_node_restarts(
    server: Cluster, loop: asyncio.AbstractEventLoop, name: str
) -> None:
    asynchronous = cast(margay.Client, Blocking(loop, margay.aio.connect(context=server.context)))
    loads = [Workload(margay.connect(context=server.context), name)]
    loads.append(Workload(asynchronous, name + "a"))
    with ThreadPoolExecutor(4) as threads:
        running = [threads.submit(f) for load in loads for f in (load.run, load.worker.run)]

        def progress(load: Workload) -> None:
            job = str(load.rounds + 1)  # it is pushed after this moment
            eventually(lambda: job in load.handled or any(f.done() for f in running))

        try:
            for node, crash in zip(server.nodes, [True, False, True], strict=True):
                server.await_health()
                node.kill() if crash else node.stop()
                for load in loads:
                    progress(load)
                node.start()
            for load in loads:
                load.ending.set()
            for done in running[::2]:
                done.result(PATIENCE)
            eventually(lambda: all(len(load.handled) == load.rounds for load in loads))
        finally:
            for load in loads:
                load.ending.set()
                load.worker.stop()
    for done in running:
        done.result()
    for load in loads:
        load.client.close()
    server.await_health()


def test_every_node_is_a_gateway(server: Cluster, name: str) -> None:
    with margay.connect(context=server.context) as client:
        client.cache(name).create()
    urls = read_context(server.context)["http"].split(",")[1:]
    for count, url in enumerate(urls, 1):
        with margay.connect(context=server.context, url=url) as client:
            assert client.cache(name).increment("a//b") == count
    assert len(urls) == 3
