# SPDX-License-Identifier: Apache-2.0
"""Pushes jobs of 128 bytes for ../../typescript/tools/bench-push.ts, and prints what that took."""

import argparse
import asyncio
import json
import sys
import time
from pathlib import Path

sys.path[:0] = [str(Path(__file__).parents[1] / "src")]

import margay

JOB = "x" * 128


async def push_singly(context: str, name: str, seconds: float) -> int:
    """Pushes from 64 tasks, and returns the number of jobs."""
    async with margay.aio.connect(context=context) as client:
        queue, end = client.queue(name), time.monotonic() + seconds

        async def push() -> int:
            jobs = 0
            while time.monotonic() < end:
                await queue.push(JOB)
                jobs += 1
            return jobs

        return sum(await asyncio.gather(*(push() for _ in range(64))))


def push_batches(context: str, name: str, jobs: int) -> int:
    with margay.connect(context=context) as client:
        for _ in range(jobs // 1000):
            client.queue(name).push_batch([JOB] * 1000)
    return jobs


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("context")
parser.add_argument("queue")
parser.add_argument("--seconds", type=float, help="push single jobs for this long")
parser.add_argument("--jobs", type=int, help="push this many jobs in batches")
args = parser.parse_args()
began, cpu = time.monotonic(), time.process_time()
if args.seconds:
    pushed = asyncio.run(push_singly(args.context, args.queue, args.seconds))
else:
    pushed = push_batches(args.context, args.queue, args.jobs)
took, cpu = time.monotonic() - began, time.process_time() - cpu
print(json.dumps({"jobs": pushed, "seconds": took, "cpuSeconds": cpu}))
