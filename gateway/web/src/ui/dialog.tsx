// SPDX-License-Identifier: Apache-2.0

import { X } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { route } from "../hooks/browser";
import { reloadAll } from "../hooks/query";
import { Store, useStore } from "../hooks/store";
import { type Guard, guardOf, Reported } from "./conflict";
import { notify, Warning } from "./feedback";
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
    dialog?.querySelector<HTMLElement>("input, textarea, select")?.focus();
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

/** A change that is made only after the user has read its consequences. */
export interface Review {
  summary: ComponentChildren;
  /** What will be lost. */
  warnings: (string | false)[];
  confirm: string;
  run(): Promise<string>;
}

interface ActionProps {
  label: string;
  title?: string;
  confirm?: string;
  tone?: "primary" | "danger";
  /** Makes the change and returns the confirmation to show, or returns a review of the change. */
  run(fields: Fields, guard: Guard): Promise<string | Review>;
  children: ComponentChildren;
}

function ReviewForm({
  review,
  back,
  submit,
}: {
  review: Review;
  back(): void;
  submit(): Promise<void>;
}) {
  const button = useRef<HTMLButtonElement>(null);
  // Pressing Enter twice must not confirm the change.
  useLayoutEffect(() => button.current?.focus(), []);
  const warnings = review.warnings.filter((text) => text !== false);
  return (
    <Form
      label={review.confirm}
      danger={warnings.length > 0}
      submit={submit}
      back={
        <button type="button" ref={button} onClick={back}>
          Back
        </button>
      }
    >
      <div class="stack review" role="status">
        {review.summary}
        {warnings.map((text) => (
          <Warning key={text}>{text}</Warning>
        ))}
      </div>
    </Form>
  );
}

function ActionForm({ label, confirm = label, tone, run, children }: ActionProps) {
  const [review, setReview] = useState<Review>();
  const [reported, report] = useState<ReadonlyMap<string, string>>(new Map());
  const first = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    if (!review) first.current?.querySelector<HTMLElement>("input, textarea, select")?.focus();
  }, [review]);
  const finish = async (step: Promise<string | Review>) => {
    const own = current.value;
    const outcome = await step;
    if (typeof outcome !== "string") return setReview(outcome);
    notify(outcome);
    if (current.value === own) closeDialog();
    reloadAll();
  };
  return (
    <>
      <div hidden={Boolean(review)} ref={first}>
        <Form
          label={confirm}
          danger={tone === "danger" && confirm === label}
          submit={(fields) => finish(run(fields, guardOf(reported, report)))}
        >
          <Reported.Provider value={reported}>{children}</Reported.Provider>
        </Form>
      </div>
      {review && (
        <ReviewForm
          review={review}
          back={() => setReview(undefined)}
          submit={() => finish(review.run())}
        />
      )}
    </>
  );
}

/** A button that opens its children as a form, and makes a change when that is submitted. */
export function Action(props: ActionProps) {
  const { label, title = label, tone } = props;
  return (
    <button type="button" class={tone} onClick={() => openDialog(title, <ActionForm {...props} />)}>
      {label}
    </button>
  );
}
