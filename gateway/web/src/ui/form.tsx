// SPDX-License-Identifier: Apache-2.0

import { Search as SearchIcon } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useEffect, useId, useState } from "preact/hooks";
import { ApiError, describeProblem, toError } from "../api/http";
import { setParams, useParams } from "../hooks/browser";
import { Conflict, TheirValues } from "./conflict";
import { Alert } from "./feedback";

/** Returns a field of a submitted form, or "" if there is none of that name. */
export type Fields = (name: string) => string;

export function fieldsOf(form: HTMLFormElement): Fields {
  const data = new FormData(form);
  return (name) => String(data.get(name) ?? "");
}

/** Names the faults of a refused request by the labels of their fields. */
function withLabels(error: Error, form: HTMLFormElement): Error {
  if (!(error instanceof ApiError)) return error;
  const labelOf = (path: string) => {
    const field = form.elements.namedItem(path.slice(path.lastIndexOf(".") + 1));
    return (field as HTMLInputElement | null)?.labels?.[0]?.textContent ?? path;
  };
  return new ApiError(error.problem, describeProblem(error.problem, labelOf));
}

interface FormProps {
  label: string;
  danger?: boolean;
  submit(fields: Fields): Promise<void>;
  /** Shown before the submit button. */
  back?: ComponentChildren;
  children: ComponentChildren;
}

/** A form that submits once at a time, and keeps its input if that fails. */
export function Form({ label, danger, submit, back, children }: FormProps) {
  const [{ busy, error }, setState] = useState<{ busy?: boolean; error?: Error }>({});
  return (
    <form
      class="stack"
      onSubmit={(event) => {
        event.preventDefault();
        if (busy) return;
        setState({ busy: true });
        const form = event.currentTarget;
        submit(fieldsOf(form)).then(
          () => setState({}),
          (thrown) => setState({ error: withLabels(toError(thrown), form) }),
        );
      }}
    >
      {children}
      <Alert error={error} />
      {error instanceof Conflict && <TheirValues conflict={error} />}
      <div class="row buttons">
        {back}
        <button
          type="submit"
          class={danger ? "danger" : "primary"}
          aria-disabled={busy}
          // The second half of a double click must not confirm the form that the first half opened.
          onClick={(event) => event.detail > 1 && event.preventDefault()}
        >
          {label}
        </button>
      </div>
    </form>
  );
}

interface FieldProps {
  label: string;
  name: string;
  hint?: string;
  initial?: string;
  placeholder?: string;
  required?: boolean;
  pattern?: string;
  secret?: boolean;
  /** Makes the field a text area. */
  rows?: number;
  /** Makes the field a menu. Without initial, the first option is selected. */
  options?: string[];
  onInput?(event: { currentTarget: { value: string } }): void;
}

export function Field({
  label,
  hint,
  initial,
  pattern,
  secret,
  rows,
  options,
  ...rest
}: FieldProps) {
  const id = useId();
  const common = { ...rest, id, "aria-describedby": hint && `${id}-hint` };
  const text = {
    ...common,
    defaultValue: initial,
    spellcheck: false,
    autocomplete: "off",
    autocapitalize: "off",
  } as const;
  let control = <input {...text} pattern={pattern} />;
  if (secret) control = <input {...text} type="password" />;
  if (rows) control = <textarea {...text} rows={rows} />;
  if (options)
    control = (
      <select {...common}>
        {options.map((o) => (
          <option key={o} selected={o === initial || undefined}>
            {o}
          </option>
        ))}
      </select>
    );
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {control}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

export const namePattern = "[a-z0-9][a-z0-9._\\-]{0,63}";

export function NameField() {
  return (
    <Field
      label="Name"
      name="name"
      required
      pattern={namePattern}
      hint="Up to 64 lower-case letters, digits, dots, dashes and underscores"
    />
  );
}

/** A search box that sets the parameter "filter" once typing pauses. The / key focuses it. */
export function Search({ label }: { label: string }) {
  const filter = useParams()("filter");
  const [draft, setText] = useState<string>();
  const text = draft ?? filter;
  useEffect(() => {
    if (draft === undefined) return;
    const timer = setTimeout(() => {
      setParams({ filter: draft });
      setText(undefined);
    }, 200);
    return () => clearTimeout(timer);
  }, [draft]);
  return (
    <div class="search">
      <SearchIcon />
      <input
        type="search"
        aria-label={label}
        aria-keyshortcuts="/"
        placeholder={label}
        value={text}
        onInput={(e) => setText(e.currentTarget.value)}
      />
      {!text && <kbd>/</kbd>}
    </div>
  );
}

interface SelectProps {
  label: string;
  value: string;
  options: string[];
  onChange(value: string): void;
}

export function Select({ label, value, options, onChange }: SelectProps) {
  return (
    <select aria-label={label} value={value} onChange={(e) => onChange(e.currentTarget.value)}>
      {options.map((o) => (
        <option key={o}>{o}</option>
      ))}
    </select>
  );
}

export function CopyButton({ label, text }: { label: string; text: string }) {
  const [shown, setShown] = useState(label);
  if (!navigator.clipboard) return null; // absent over plain HTTP
  const copy = () =>
    navigator.clipboard.writeText(text).then(
      () => setShown("Copied"),
      () => setShown("Copying is not allowed"),
    );
  return (
    <button type="button" aria-live="polite" onClick={copy}>
      {shown}
    </button>
  );
}
