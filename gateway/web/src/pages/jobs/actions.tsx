// SPDX-License-Identifier: Apache-2.0

import type { ComponentChildren } from "preact";
import { get, logPath, send, withQuery } from "../../api/client";
import { hasStatus } from "../../api/http";
import { listIds } from "../../api/jobs";
import type { Affected, Job, Log } from "../../api/types";
import { count, listSome, plural } from "../../text/format";
import { Data } from "../../ui/content";
import { Action, type Review } from "../../ui/dialog";
import { Warning } from "../../ui/feedback";
import { groupPath } from "../consumers/actions";

/** The group whose jobs an action changes. Other groups keep the same messages. */
export interface Scope {
  log: Log;
  group: string;
}

/** Runs a delayed job now, or cancels a waiting one. */
export function WaitingActions({ scope: { log, group }, job }: { scope: Scope; job: Job }) {
  const request = (verb: string, done: string, delay?: string) => async () => {
    const path = `${logPath(log, "queues")}/messages/${job.id}/${verb}`;
    try {
      await send("POST", withQuery(path, { group, delay }));
    } catch (error) {
      if (hasStatus(error, 409)) throw new Error(`job ${job.id} is unchanged: a worker has it now`);
      if (hasStatus(error, 404)) throw new Error(`job ${job.id} no longer waits in ${group}`);
      throw error;
    }
    return `Job ${job.id} ${done}`;
  };
  const subject = (
    <p>
      This affects 1 job of {group}: {job.id}
      {job.key && (
        <>
          , with the key <Data text={job.key} encoding={job.key_encoding} />
        </>
      )}
      .
    </p>
  );
  return (
    <>
      {job.due && (
        <Action label="Run now" run={request("reschedule", "is due now", "0s")}>
          {subject}
          <p>It becomes ready, and a worker gets it in its turn.</p>
        </Action>
      )}
      <Action label="Cancel job" tone="danger" run={request("cancel", "cancelled")}>
        {subject}
        <Warning>It will never be delivered to this group. This cannot be undone.</Warning>
      </Action>
    </>
  );
}

const settlements = [
  { verb: "Redrive", done: "redriven", effect: "will be delivered again", tone: undefined },
  { verb: "Discard", done: "discarded", effect: "will never be delivered", tone: "danger" },
] as const;
type Settlement = (typeof settlements)[number];

const irreversible = "This cannot be undone.";

/** Returns how many dead letters it has changed. */
async function change({ log, group }: Scope, { verb }: Settlement, ids: string[]) {
  const path = `${groupPath(log, group)}/dead-letters/${verb.toLowerCase()}`;
  try {
    return (await send<Affected>("POST", path, { ids })).count;
  } catch (error) {
    if (!hasStatus(error, 404)) throw error;
    // The dead letters have all left, unless the group has. Reading the group fails in that case.
    await get(groupPath(log, group));
    return 0;
  }
}

/** Sends ids and never "all", so that a dead letter which arrives after the question stays. */
async function settle(scope: Scope, settlement: Settlement, ids: string[]) {
  const changed = await change(scope, settlement, ids);
  const rest = changed < ids.length ? `; ${count(ids.length - changed)} had already left` : "";
  return `${plural(changed, "dead letter")} ${settlement.done}${rest}`;
}

const describe = ({ group }: Scope, { effect }: Settlement, ids: string[]) =>
  `${plural(ids.length, "dead letter")} of ${group} ${effect}: ${listSome(ids)}.`;

interface ChosenProps {
  scope: Scope;
  ids: string[];
  suffix?: string;
  onDone(): void;
}

/** Redrives or discards the given dead letters. */
export function SettleChosen({ scope, ids, suffix = "", onDone }: ChosenProps) {
  return (
    <>
      {settlements.map((s) => (
        <Action
          key={s.verb}
          label={s.verb + suffix}
          tone={s.tone}
          run={() => settle(scope, s, ids).finally(onDone)}
        >
          <p>{describe(scope, s, ids)}</p>
          {s.tone && <Warning>{irreversible}</Warning>}
        </Action>
      ))}
    </>
  );
}

interface ListedProps {
  scope: Scope;
  /** The listing of the dead letters. */
  path: string;
  /** Describes the listing's filter, if it has one. */
  filter?: ComponentChildren;
  /** Makes the page show the listing. */
  onCount(): void;
}

/** Redrives or discards the dead letters of all pages, after it has counted them. */
export function SettleListed({ scope, path, filter, onCount }: ListedProps) {
  const review = async (s: Settlement): Promise<Review | string> => {
    onCount();
    const { ids, more } = await listIds(path);
    if (ids.length === 0) return "No dead letter matches";
    return {
      summary: (
        <>
          <p>{describe(scope, s, ids)}</p>
          {filter}
          {more && <p>Further dead letters may match. Repeat the action for those.</p>}
        </>
      ),
      warnings: [Boolean(s.tone) && irreversible],
      confirm: `${s.verb} ${count(ids.length)}`,
      run: () => settle(scope, s, ids),
    };
  };
  return (
    <>
      {settlements.map((s) => (
        <Action
          key={s.verb}
          label={`${s.verb} all${filter ? " matching" : ""}`}
          confirm="Count"
          tone={s.tone}
          run={() => review(s)}
        >
          <p>The next step counts the dead letters of all pages, and changes nothing.</p>
          {filter}
        </Action>
      ))}
    </>
  );
}
