// SPDX-License-Identifier: Apache-2.0

// The package is optional, so its types must not appear in this module's declarations.
import type * as OpenTelemetry from "@opentelemetry/api";
import { MargayError, Postpone } from "./errors.js";
import { headersOf, type Message, type RecordOptions, toText } from "./records.js";

/** Returns a record's options with the trace context in its headers, instead of any earlier one. */
export type Inject = <R extends RecordOptions>(record: R) => R;

/** Creates the OpenTelemetry spans of one queue. */
export class Tracing {
  readonly #api: typeof OpenTelemetry;
  readonly #queue: string;

  /** `api` is the module "@opentelemetry/api". */
  constructor(api: object, queue: string) {
    this.#api = api as typeof OpenTelemetry;
    this.#queue = queue;
  }

  /** Runs a push in a span. `inject` is undefined if there is no context to store. */
  pushing<T>(push: (inject?: Inject) => Promise<T>): Promise<T> {
    const { context, propagation, SpanKind } = this.#api;
    const options = { kind: SpanKind.PRODUCER, attributes: { "messaging.operation.type": "send" } };
    return this.#span("push", options, context.active(), (own) => {
      const added: Record<string, string> = {};
      propagation.inject(own, added);
      if (Object.keys(added).length === 0) return push();
      const fields = propagation.fields().map((field) => field.toLowerCase());
      return push((record) => {
        const kept = headersOf(record).filter(([name]) => !fields.includes(name.toLowerCase()));
        return { ...record, headers: new Map([...kept, ...Object.entries(added)]) };
      });
    });
  }

  /** Runs a handler in a span, in the trace of the message's push. */
  processing(group: string, message: Message, handle: () => unknown): Promise<unknown> {
    const { propagation, ROOT_CONTEXT, SpanKind } = this.#api;
    const headers = [...message.headers].map(([name, data]) => [name.toLowerCase(), toText(data)]);
    const parent = propagation.extract(ROOT_CONTEXT, Object.fromEntries(headers));
    const attributes = {
      "messaging.operation.type": "process",
      "messaging.consumer.group.name": group,
      "messaging.destination.partition.id": String(message.shard),
      "messaging.message.id": message.id,
      "margay.message.attempt": message.attempt,
    };
    return this.#span("process", { kind: SpanKind.CONSUMER, attributes }, parent, handle);
  }

  async #span<T>(
    verb: string,
    options: OpenTelemetry.SpanOptions,
    parent: OpenTelemetry.Context,
    run: (own: OpenTelemetry.Context) => T | Promise<T>,
  ): Promise<T> {
    const { context, SpanStatusCode, trace } = this.#api;
    const attributes = {
      "messaging.system.name": "margay",
      "messaging.operation.name": verb,
      "messaging.destination.name": this.#queue,
      ...options.attributes,
    };
    const name = `${verb} ${this.#queue}`;
    const span = trace.getTracer("margay").startSpan(name, { ...options, attributes }, parent);
    const own = trace.setSpan(parent, span);
    try {
      return await context.with(own, () => run(own));
    } catch (failure) {
      if (failure instanceof Postpone) throw failure; // it is no failure
      span.setStatus({ code: SpanStatusCode.ERROR });
      if (failure instanceof Error) {
        span.setAttribute(
          "error.type",
          failure instanceof MargayError ? failure.code : failure.name,
        );
        span.recordException(failure);
      }
      throw failure;
    } finally {
      span.end();
    }
  }
}
