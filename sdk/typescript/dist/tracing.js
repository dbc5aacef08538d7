// SPDX-License-Identifier: Apache-2.0
import { MargayError, Postpone } from "./errors.js";
import { headersOf, toText } from "./records.js";
/** Creates the OpenTelemetry spans of one queue. */
export class Tracing {
    #api;
    #queue;
    /** `api` is the module "@opentelemetry/api". */
    constructor(api, queue) {
        this.#api = api;
        this.#queue = queue;
    }
    /** Runs a push in a span. `inject` is undefined if there is no context to store. */
    pushing(push) {
        const { context, propagation, SpanKind } = this.#api;
        const options = { kind: SpanKind.PRODUCER, attributes: { "messaging.operation.type": "send" } };
        return this.#span("push", options, context.active(), (own) => {
            const added = {};
            propagation.inject(own, added);
            if (Object.keys(added).length === 0)
                return push();
            const fields = propagation.fields().map((field) => field.toLowerCase());
            return push((record) => {
                const kept = headersOf(record).filter(([name]) => !fields.includes(name.toLowerCase()));
                return { ...record, headers: new Map([...kept, ...Object.entries(added)]) };
            });
        });
    }
    /** Runs a handler in a span, in the trace of the message's push. */
    processing(group, message, handle) {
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
    async #span(verb, options, parent, run) {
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
        }
        catch (failure) {
            if (failure instanceof Postpone)
                throw failure; // it is no failure
            span.setStatus({ code: SpanStatusCode.ERROR });
            if (failure instanceof Error) {
                span.setAttribute("error.type", failure instanceof MargayError ? failure.code : failure.name);
                span.recordException(failure);
            }
            throw failure;
        }
        finally {
            span.end();
        }
    }
}
