// SPDX-License-Identifier: Apache-2.0

import { get, send } from "../../api/client";
import type { Group, KeyFilter } from "../../api/types";
import { filterLists, formatParts, hasParts } from "../../text/filters";
import { splitList } from "../../text/grants";
import { parseCount, seconds } from "../../text/units";
import { wildcardWarnings } from "../../text/wildcards";
import { Action, type Review } from "../../ui/dialog";
import { Field, type Fields, NameField } from "../../ui/form";
import { formatPosition, PositionFields, positionOf } from "../../ui/position";
import { groupPath, groupsPath, settingsPath } from "./actions";
import { editedLists, FilterFacts, FilterFields } from "./filter";

function DeleteAfterField({ initial }: { initial?: string }) {
  return (
    <Field
      label="Delete after"
      name="delete_after"
      initial={initial}
      placeholder="Never"
      hint="Time without a consumer after which the group is deleted, such as 5m"
    />
  );
}

export function CreateGroup({ log }: { log: string }) {
  const run = async (fields: Fields): Promise<string | Review> => {
    const [name, filter] = [fields("name"), editedLists(fields)];
    const spec = {
      name,
      from: formatPosition(positionOf(fields)),
      settings: {
        filter: hasParts(filter) ? filter : undefined,
        delete_after: fields("delete_after").trim() || undefined,
      },
    };
    const create = () => send("POST", groupsPath({ log }), spec).then(() => `${name} is ready`);
    const warnings = wildcardWarnings(filter);
    if (warnings.length === 0) return create();
    return { summary: <FilterFacts filter={filter} />, warnings, confirm: "Create", run: create };
  };
  return (
    <Action label="Create group" run={run}>
      <NameField />
      <PositionFields label="Start at" kinds={["earliest", "latest", "time"]} />
      <DeleteAfterField />
      <FilterFields />
    </Action>
  );
}

/** Describes a new filter, of which the user has edited some lists. */
function reviewFilter(name: string, filter: KeyFilter, edited: KeyFilter): Omit<Review, "run"> {
  const selects = hasParts(filter);
  return {
    summary: (
      <>
        <p>
          From its current position on, {name} will receive{" "}
          {selects ? "only the messages whose key matches this filter." : "every message."} To apply
          the change to earlier messages, seek afterwards.
        </p>
        {selects && <FilterFacts filter={filter} />}
      </>
    ),
    warnings: [
      selects
        ? "The group will skip all other messages, including waiting ones."
        : "The group's consumers will get the messages of every key.",
      ...wildcardWarnings(edited),
    ],
    confirm: selects ? "Change filter" : "Remove filter",
  };
}

/** Returns a warning if the group may be deleted sooner than before. Empty text is never. */
function deletionWarning(before: string, after: string): string | false {
  const isLater = after === "" || seconds(after) === 0 || seconds(after) >= seconds(before);
  return (
    after !== before &&
    !isLater &&
    `After ${after} without a consumer, the group will be permanently deleted with its waiting messages and dead letters.`
  );
}

/**
 * Returns a group's current filter with the edited lists. The brokers replace a filter as a whole,
 * so this fails if somebody else has changed one of those lists since it was shown.
 */
async function mergedFilter(path: string, shown: KeyFilter | undefined, edited: KeyFilter) {
  const current = (await get<Group>(path)).settings.filter;
  for (const list of filterLists) {
    if (edited[list] && formatParts(current?.[list]) !== formatParts(shown?.[list]))
      throw new Error(`the filter's ${list} have changed since you opened this dialog`);
  }
  return { ...current, ...edited };
}

export function EditGroup({ log, group: { name, settings } }: { log: string; group: Group }) {
  const path = groupPath({ log }, name);
  const initial = {
    wait: settings.ack_wait ?? "",
    attempts: String(settings.max_attempts ?? 0),
    backoff: settings.backoff?.join(", ") ?? "",
    delete_after: settings.delete_after ?? "",
  };
  const save = async (fields: Fields, lists?: KeyFilter) => {
    const edited = (field: keyof typeof initial) => fields(field) !== initial[field];
    await send("PATCH", settingsPath({ log }, name), {
      ...(edited("wait") && { ack_wait: fields("wait").trim() }),
      ...(edited("attempts") && { max_attempts: parseCount(fields("attempts")) }),
      ...(edited("backoff") && { backoff: splitList(fields("backoff")) }),
      ...(edited("delete_after") && { delete_after: fields("delete_after").trim() || "0s" }),
      // The filter is read again, because the user may have taken long over the review.
      ...(lists && { filter: await mergedFilter(path, settings.filter, lists) }),
    });
    return `Saved the settings of ${name}`;
  };
  const run = async (fields: Fields): Promise<string | Review> => {
    const lists = editedLists(fields, settings.filter);
    const deletion = deletionWarning(initial.delete_after, fields("delete_after").trim());
    if (Object.keys(lists).length === 0) {
      if (!deletion) return save(fields);
      const summary = <p>{name} will be a temporary group.</p>;
      return { summary, warnings: [deletion], confirm: "Save", run: () => save(fields) };
    }
    const review = reviewFilter(name, await mergedFilter(path, settings.filter, lists), lists);
    return { ...review, warnings: [...review.warnings, deletion], run: () => save(fields, lists) };
  };
  return (
    <Action label="Edit" title={`Edit group ${name}`} confirm="Save" run={run}>
      <div class="fields">
        <Field
          label="Ack wait"
          name="wait"
          initial={initial.wait}
          required
          hint="Time allowed to settle a message"
        />
        <Field
          label="Attempts"
          name="attempts"
          initial={initial.attempts}
          required
          hint="Before a dead letter; 0 for no limit"
        />
      </div>
      <Field
        label="Backoff"
        name="backoff"
        initial={initial.backoff}
        hint="Delays before each redelivery; the last one repeats. Empty restores the default"
      />
      <DeleteAfterField initial={initial.delete_after} />
      <FilterFields initial={settings.filter} />
    </Action>
  );
}
