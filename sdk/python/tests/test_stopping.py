# SPDX-License-Identifier: Apache-2.0
"""Stopping a worker."""

import inspect

from conftest import Connect
from test_worker import create

import margay
import margay.aio
from margay import Message


def test_the_grace_ends_before_kubernetes_kills() -> None:
    for worker in (margay.Worker, margay.aio.Worker):
        assert inspect.signature(worker.stop).parameters["grace"].default == 25


def test_no_job_starts_after_a_handler_has_stopped_the_worker(connect: Connect, name: str) -> None:
    queue = create(connect(), name)
    queue.push_batch(["job"] * 100)
    seen: list[Message] = []

    def handle(message: Message) -> None:
        seen.append(message)
        if len(seen) == 10:
            worker.stop()

    worker = queue.worker("g", handle)
    worker.run()
    assert len(seen) == 10
