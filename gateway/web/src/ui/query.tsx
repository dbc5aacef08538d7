// SPDX-License-Identifier: Apache-2.0

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { setParams } from "../hooks/browser";
import { reloadAll } from "../hooks/query";
import { type Fields, fieldsOf } from "./form";

/** A form that keeps its fields in the page's address. values has their current values by name. */
export function QueryForm({
  values,
  onType,
  children,
}: {
  values: Record<string, string>;
  /** Gets the fields whenever they change. An action must use these, and not the submitted ones. */
  onType?(fields: Fields): void;
  children: ComponentChildren;
}) {
  const form = useRef<HTMLFormElement>(null);
  const report = () => form.current && onType?.(fieldsOf(form.current));
  // biome-ignore lint/correctness/useExhaustiveDependencies: equal values must not undo what the user types
  useLayoutEffect(() => {
    // The Back button changes the values too.
    for (const [name, value] of Object.entries(values))
      Object.assign(form.current?.elements.namedItem(name) ?? {}, { value });
    report();
  }, [JSON.stringify(values)]);
  return (
    <form
      class="fields query"
      ref={form}
      onInput={report}
      onSubmit={(event) => {
        event.preventDefault();
        const fields = fieldsOf(event.currentTarget);
        setParams(Object.fromEntries(Object.keys(values).map((n) => [n, fields(n)])), "push");
        reloadAll();
      }}
    >
      {children}
      <button type="submit">Show</button>
    </form>
  );
}
