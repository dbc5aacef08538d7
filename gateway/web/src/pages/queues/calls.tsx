// SPDX-License-Identifier: Apache-2.0

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { get, logPath, request, withQuery } from "../../api/client";
import type { CallOutcome, Log } from "../../api/types";
import { toBytes } from "../../text/bytes";
import { Data, ValueDetails, ValueFields } from "../../ui/content";
import { openDialog } from "../../ui/dialog";
import { Badge } from "../../ui/feedback";
import { Field, type Fields, Form } from "../../ui/form";
import { Facts } from "../../ui/layout";

/** Only an outcome in a list can have an error instead of a state. */
type KnownOutcome = CallOutcome & Required<Pick<CallOutcome, "state">>;

const wait = "20s"; // below the timeout of a request

const notes: Record<string, string> = {
  acked: "The worker acked the message without a reply.",
  error: "The worker replied with an error. The message is not retried, and is no dead letter.",
  pending: "No worker has settled the message yet. Use Find reply to check again.",
};

const whole = (text?: string) => (text ? <Data text={text} limit={text.length} /> : undefined);

function Outcome({ outcome }: { outcome: KnownOutcome }) {
  const { ticket, value, encoding, reason, error_reply: error } = outcome;
  const state = error ? "error" : outcome.state;
  const facts = {
    Ticket: <code>{ticket}</code>,
    State: <Badge state={state} />,
    ...(error
      ? { "Error type": whole(error.type), Message: whole(error.message) }
      : { Reason: whole(reason) }),
  };
  if (value !== undefined) return <ValueDetails value={value} encoding={encoding} facts={facts} />;
  return (
    <>
      <Facts facts={facts} />
      {notes[state] && <p class="muted">{notes[state]}</p>}
    </>
  );
}

interface AskProps {
  label: string;
  ask(fields: Fields): Promise<KnownOutcome>;
  children: ComponentChildren;
}

/** A form that stays open, and shows the outcome of its latest submission. */
function Ask({ label, ask, children }: AskProps) {
  const [outcome, setOutcome] = useState<KnownOutcome | "waiting">();
  const submit = async (fields: Fields) => {
    setOutcome("waiting");
    try {
      setOutcome(await ask(fields));
    } catch (error) {
      setOutcome(undefined);
      throw error;
    }
  };
  return (
    <>
      <Form label={label} submit={submit}>
        {children}
      </Form>
      <div class="stack" role="status">
        {outcome === "waiting" ? (
          <p class="muted">Waiting for the outcome…</p>
        ) : (
          outcome && <Outcome outcome={outcome} />
        )}
      </div>
    </>
  );
}

export function SendCall({ log }: { log: Log }) {
  const ask = async (fields: Fields): Promise<KnownOutcome> => {
    const path = withQuery(`${logPath(log, "queues")}/call`, {
      key: fields("key"),
      reply_from: fields("group").trim(),
      ttl: fields("ttl").trim(),
      keep_reply: "10m",
      wait,
    });
    const body = toBytes(fields("value"), fields("encoding"));
    return (await request(path, { method: "POST", body })).json();
  };
  const form = (
    <Ask label="Call" ask={ask}>
      <Field label="Key" name="key" placeholder="Optional" />
      <ValueFields />
      <Field
        label="Replying group"
        name="group"
        placeholder="Optional"
        hint="Required if several groups would receive the message"
      />
      <Field
        label="TTL"
        name="ttl"
        placeholder={wait}
        hint="The message expires unless a worker starts within this time"
      />
    </Ask>
  );
  return (
    <button type="button" onClick={() => openDialog("Call a worker", form)}>
      Call
    </button>
  );
}

export function FindReply({ log }: { log: Log }) {
  const ask = (fields: Fields) =>
    get<KnownOutcome>(
      withQuery(`${logPath(log, "queues")}/reply`, { ticket: fields("ticket").trim() }),
    );
  const form = (
    <Ask label="Find" ask={ask}>
      <Field
        label="Ticket"
        name="ticket"
        required
        pattern="\s*\d+/\d+@\S+\s*"
        hint="From the call's push. 0/17@any finds whichever call now has the id 0/17"
      />
    </Ask>
  );
  return (
    <button type="button" onClick={() => openDialog("Find a call's reply", form)}>
      Find reply
    </button>
  );
}
