# SPDX-License-Identifier: Apache-2.0
"""Each test has a process of its own, because a tracer provider cannot be removed."""

import json

import pytest
from harness import PATIENCE, Server

TRACED = """
import asyncio, json, sys
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
import margay

name, mode = sys.argv[1:]
provider, exporter = TracerProvider(), InMemorySpanExporter()
provider.add_span_processor(SimpleSpanProcessor(exporter))
trace.set_tracer_provider(provider)
tracer = trace.get_tracer("app")
margay.connect().queue(name).create(shards=1)
stale = margay.NewRecord("fails", headers={"Traceparent": f"00-{'1' * 32}-{'2' * 16}-01"})

def handle(message):
    with tracer.start_as_current_span(message.text):
        pass
    if message.text == "fails":
        raise margay.Reject("no")
    if message.text == "waits":
        worker.stop()
        raise margay.Postpone(3600)

async def main():
    global worker
    queue = margay.aio.connect().queue(name)
    with tracer.start_as_current_span("request"):
        await queue.push("works")
        await queue.push_batch([stale, "waits"])
    worker = queue.worker("g", handle, create_group=True)
    await worker.run()

if mode == "asyncio":
    asyncio.run(main())
else:
    queue = margay.connect().queue(name)
    with tracer.start_as_current_span("request"):
        queue.push("works")
        queue.push_batch([stale, "waits"])
    worker = queue.worker("g", handle, create_group=True)
    worker.run()

spans = {span.context.span_id: span for span in exporter.get_finished_spans()}
def path(span):
    own = span.name + ("" if span.status.is_ok else "!")
    return path(spans[span.parent.span_id]) + " > " + own if span.parent else own
print(json.dumps([path(s) for s in spans.values() if s.name in ("works", "fails", "waits")]))
"""

UNTRACED = """
import sys
sys.modules["opentelemetry"] = None  # importing it fails
import margay

queue = margay.connect().queue(sys.argv[1])
queue.create()
queue.push("job")
worker = queue.worker("g", lambda m: (print(m.text, m.headers), worker.stop()), create_group=True)
worker.run()
"""

FORKED = """
import os, signal, sys, threading
import margay

importing, forking = threading.Event(), threading.Event()
os.register_at_fork(before=forking.set)

def delay_import(event, args):
    if event == "exec" and "opentelemetry" in args[0].co_filename:
        importing.set()
        forking.wait()

sys.addaudithook(delay_import)
queue = margay.connect().queue(sys.argv[1])
queue.create(shards=1)
thread = threading.Thread(target=queue.push, args=["parent"])
thread.start()
importing.wait()
if os.fork() == 0:
    signal.alarm(int(sys.argv[2]))
    queue.push("child")
    os._exit(0)
thread.join()
print(os.wait()[1], queue.push("last").offset)
"""


@pytest.mark.parametrize("mode", ["blocking", "asyncio"])
def test_trace_continues_in_the_handler(server: Server, name: str, mode: str) -> None:
    output, _ = server.python("-c", TRACED, name, mode).communicate(timeout=PATIENCE)
    process = f"request > push {name} > process {name}"
    assert json.loads(output) == [f"{process} > works", f"{process}! > fails", f"{process} > waits"]


def test_opentelemetry_is_optional(server: Server, name: str) -> None:
    assert server.python("-c", UNTRACED, name).communicate(timeout=PATIENCE)[0] == "job {}\n"


def test_fork_during_another_threads_first_push(server: Server, name: str) -> None:
    process = server.python("-c", FORKED, name, str(PATIENCE))
    assert process.communicate(timeout=2 * PATIENCE)[0] == "0 2\n"
