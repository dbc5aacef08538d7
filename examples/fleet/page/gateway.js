// SPDX-License-Identifier: Apache-2.0

/**
 * A record of a stream, or a change of a cache.
 * @typedef {object} Message
 * @property {string | null} [key]
 * @property {string | null} [value]
 * @property {number} offset
 * @property {string} append_time
 * @property {string} [change]
 */

/**
 * Follows a log over a WebSocket. After a disconnect, it resumes from the last position.
 * @param {string} route
 * @param {Record<string, string>} start The query that selects the first message.
 * @param {(message: Message) => void} receive
 */
export function follow(route, start, receive) {
  const tail = { live: false, problem: "" };
  let query = start;
  const connect = () => {
    const socket = new WebSocket(`ws://${location.host}/api${route}?${new URLSearchParams(query)}`);
    socket.onmessage = (frame) => {
      const { event, id, data } = JSON.parse(frame.data);
      tail.live = event !== "end";
      if (id) query = { from: id };
      if (event === "message") receive(data);
      if (event === "end" && data.class === "fatal") tail.problem = data.detail;
    };
    socket.onclose = () => {
      tail.live = false;
      if (!tail.problem) setTimeout(connect, 1000);
    };
  };
  connect();
  return tail;
}

/**
 * Publishes a value as JSON, and returns its offset.
 * @param {string} stream
 * @param {string} key
 * @param {unknown} value
 * @returns {Promise<number>}
 */
export async function publish(stream, key, value) {
  const response = await fetch(`/api/streams/${stream}/records?${new URLSearchParams({ key })}`, {
    method: "POST",
    body: JSON.stringify(value),
    signal: AbortSignal.timeout(30_000),
  });
  const body = await response.json().catch(() => ({ detail: response.statusText }));
  if (!response.ok) throw new Error(body.detail);
  return body.offset;
}
