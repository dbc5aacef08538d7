# SPDX-License-Identifier: Apache-2.0
"""An application that pushes jobs, and has a worker for them. See test_processes.py."""

import asyncio
import contextlib
import sys
from collections.abc import AsyncIterator

import uvicorn
from fastapi import FastAPI

import margay

name, descriptor = sys.argv[1:]
client = margay.aio.connect()
jobs, counts = client.queue(name), client.cache(name + "c")


async def handle(message: margay.Message) -> None:
    await counts.increment("handled", idempotency_key=message.id)


@contextlib.asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with client:
        await jobs.create()
        await counts.increment("starts")
        worker = jobs.worker("app", handle, concurrency=4)
        running = asyncio.create_task(worker.run())
        yield
        worker.stop()
        await running


app = FastAPI(lifespan=lifespan)


@app.post("/{user}")
async def order(user: str) -> list[object]:
    """Responds with the id of a new job, and the number of the user's requests."""
    count = await counts.increment(user)
    job = await jobs.push(f"{user} {count}")
    entry = await counts.get(user)
    return [job.id, entry and entry.json()]


uvicorn.run(app, fd=int(descriptor), loop="uvloop", log_level="warning")
