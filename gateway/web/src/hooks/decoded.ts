// SPDX-License-Identifier: Apache-2.0

import { createContext } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { type Decoded, decode, encodedPart } from "../api/schemas";
import type { Content } from "../api/types";

/** The "TENANT/NAMESPACE/TOPIC" of a page's records. TOPIC is the name that Kafka clients use. */
export const Topic = createContext("");

/** Returns where serializers register the schema of a topic's keys or values by default. */
export function subjectOf(topic: string, part: "key" | "value") {
  const slash = topic.lastIndexOf("/");
  return { namespace: topic.slice(0, slash), subject: `${topic.slice(slash + 1)}-${part}` };
}

const retryMs = 10_000;

/**
 * Decodes a key or a value. The result is undefined for plain data, and "pending" until the
 * gateway has responded. A failure is retried, because a registry may be back soon.
 */
export function useDecoded(
  topic: string,
  content: Content,
  part: "key" | "value",
): Decoded | "pending" | undefined {
  const { namespace, subject } = subjectOf(topic, part);
  const encoded = useMemo(() => encodedPart(content, part), [content, part]);
  const { data, header } = encoded ?? {};
  const [state, setState] = useState<{ data: string; header?: string; result: Decoded }>();
  useEffect(() => {
    if (data === undefined || !namespace) return;
    let timer = 0;
    let withdraw: () => void;
    const ask = () => {
      withdraw = decode(namespace, { data, header, subject }, (result) => {
        setState({ data, header, result });
        if (result.error) timer = window.setTimeout(ask, retryMs);
      });
    };
    ask();
    return () => {
      withdraw();
      clearTimeout(timer);
    };
  }, [namespace, subject, data, header]);
  if (data === undefined || !namespace) return undefined;
  return state?.data === data && state.header === header ? state.result : "pending";
}
