// SPDX-License-Identifier: Apache-2.0

import { X } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { route } from "../hooks/browser";
import { reloadAll } from "../hooks/query";
import { Store, useStore } from "../hooks/store";
import { notify } from "./feedback";
import { type Fields, Form } from "./form";

interface Content {
  title: string;
  body: ComponentChildren;
}

// The dialog lives outside the page, so that it stays open if its row leaves a live table.
const current = new Store<Content | undefined>(undefined);

export const openDialog = (title: string, body: ComponentChildren) => current.set({ title, body });
const closeDialog = () => current.set(undefined);
route.listeners.add(closeDialog);

export function DialogHost() {
  const content = useStore(current);
  useLayoutEffect(() => closeDialog, []);
  return content ? <Dialog key={content.title} {...content} /> : null;
}

function Dialog({ title, body }: Content) {
  const ref = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = ref.current;
    dialog?.showModal();
    dialog?.querySelector<HTMLElement>("input, textarea")?.focus();
    return () => dialog?.close(); // returns the focus
  }, []);
  return (
    <dialog ref={ref} aria-label={title} onCancel={closeDialog}>
      <div class="dialog-title">
        <h2>{title}</h2>
        <button type="button" class="quiet" aria-label="Close" onClick={closeDialog}>
          <X />
        </button>
      </div>
      <div class="stack">{body}</div>
    </dialog>
  );
}

interface ActionProps {
  label: string;
  title?: string;
  confirm?: string;
  tone?: "primary" | "danger";
  /** Makes the change and returns the confirmation to show. */
  run(fields: Fields): Promise<string>;
  children: ComponentChildren;
}

/** A button that opens its children as a form, and makes a change when that is submitted. */
export function Action({
  label,
  title = label,
  confirm = label,
  tone,
  run,
  children,
}: ActionProps) {
  const submit = async (fields: Fields) => {
    const own = current.value;
    notify(await run(fields));
    if (current.value === own) closeDialog();
    reloadAll();
  };
  const open = () =>
    openDialog(
      title,
      <Form label={confirm} danger={tone === "danger"} submit={submit}>
        {children}
      </Form>,
    );
  return (
    <button type="button" class={tone} onClick={open}>
      {label}
    </button>
  );
}
