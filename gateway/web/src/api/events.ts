// SPDX-License-Identifier: Apache-2.0

import { EventSourceParserStream } from "eventsource-parser/stream";
import { request } from "./client";
import { ApiError } from "./http";

/** Three of the gateway's keep-alive intervals. */
const silenceMs = 45_000;

/**
 * Reads server-sent events after position.id, which it advances, until the response ends.
 * EventSource cannot be used, because it neither sends a token nor reveals why a request failed.
 */
export async function readEvents(
  path: string,
  position: { id: string },
  signal: AbortSignal,
  on: { ready(): void; message(json: string): void },
) {
  const silent = new AbortController();
  let timer = 0;
  const heard = () => {
    clearTimeout(timer);
    timer = window.setTimeout(() => silent.abort(), silenceMs);
  };
  try {
    heard();
    // With Last-Event-ID, a refused token is still a 401, which request handles.
    const { body } = await request(path, {
      signal: AbortSignal.any([signal, silent.signal]),
      headers: { Accept: "text/event-stream", "Last-Event-ID": position.id },
    });
    const reader = body
      ?.pipeThrough(new TextDecoderStream())
      .pipeThrough(new EventSourceParserStream({ onComment: heard }))
      .getReader();
    for (;;) {
      const event = (await reader?.read())?.value;
      if (!event || signal.aborted) return;
      heard();
      position.id = event.id ?? position.id;
      if (event.event === "end") throw new ApiError(JSON.parse(event.data));
      if (event.event === "ready") on.ready();
      else on.message(event.data);
    }
  } finally {
    clearTimeout(timer);
    silent.abort();
  }
}
