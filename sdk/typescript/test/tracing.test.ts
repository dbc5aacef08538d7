// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { SpanStatusCode, trace } from "@opentelemetry/api";
import {
  InMemorySpanExporter,
  NodeTracerProvider,
  type ReadableSpan,
  SimpleSpanProcessor,
} from "@opentelemetry/sdk-trace-node";
import { type Message, Postpone, Reject } from "../src/node.js";
import { newName, sharedServer } from "./harness.js";

const server = await sharedServer();
const exporter = new InMemorySpanExporter();
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
const tracer = trace.getTracer("app");

/** Pushes three messages within a span, handles them, and returns the paths to the handlers' spans. */
async function traces(name: string, openTelemetry?: false) {
  exporter.reset();
  const queue = (await server.connect({ openTelemetry })).queue(name);
  await queue.create({ shards: 1 });
  await tracer.startActiveSpan("request", async (span) => {
    await queue.push("works");
    const stale = { Traceparent: `00-${"1".repeat(32)}-${"2".repeat(16)}-01` };
    await queue.pushBatch([{ value: "fails", headers: stale }, "waits"]);
    span.end();
  });
  const handle = async ({ text }: Message) => {
    await Promise.resolve();
    tracer.startSpan(text).end();
    if (text === "fails") throw new Reject("no");
    if (text !== "waits") return;
    void worker.stop();
    throw new Postpone(3_600_000);
  };
  const worker = queue.worker("g", handle, { createGroup: true });
  await worker.run();
  const spans = exporter.getFinishedSpans();
  const path = (span: ReadableSpan): string => {
    const parent = spans.find((s) => s.spanContext().spanId === span.parentSpanContext?.spanId);
    const own = span.name + (span.status.code === SpanStatusCode.ERROR ? "!" : "");
    return parent ? `${path(parent)} > ${own}` : own;
  };
  return spans.filter((span) => /^(works|fails|waits)$/.test(span.name)).map(path);
}

test("a trace continues in the handler", async () => {
  const name = newName();
  const process = `request > push ${name} > process ${name}`;
  assert.deepEqual(await traces(name), [
    `${process} > works`,
    `${process}! > fails`,
    `${process} > waits`,
  ]);
});

test("tracing can be turned off", async () => {
  assert.deepEqual(await traces(newName(), false), ["works", "fails", "waits"]);
});
