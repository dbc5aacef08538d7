// SPDX-License-Identifier: Apache-2.0

import { create, get, send } from "../../api/client";
import type { Group, KeyFilter } from "../../api/types";
import { setParams } from "../../hooks/browser";
import { filterLists, formatParts, hasParts } from "../../text/filters";
import { capitalize } from "../../text/format";
import { splitList } from "../../text/grants";
import { parseCount, seconds } from "../../text/units";
import { wildcardWarnings } from "../../text/wildcards";
import type { Guard } from "../../ui/conflict";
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
    const save = async () => {
      await create("group", groupsPath({ log }), spec);
      setParams({ group: name });
      return `${name} is ready`;
    };
    const warnings = wildcardWarnings(filter);
    if (warnings.length === 0) return save();
    return { summary: <FilterFacts filter={filter} />, warnings, confirm: "Create", run: save };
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
        ? "The group will skip all other messages after its position, including waiting ones."
        : "The group's consumers will get the messages of every key.",
      selects &&
        "Its position is after every job that is in flight, settled, rescheduled or awaiting a retry. " +
          "Jobs before it still run, whatever their key. To stop them, cancel them in Jobs.",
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

const labels = {
  wait: "Ack wait",
  attempts: "Attempts",
  backoff: "Backoff",
  delete_after: "Delete after",
};
type Setting = keyof typeof labels;

const textsOf = (settings: Group["settings"]): Record<Setting, string> => ({
  wait: settings.ack_wait ?? "",
  attempts: String(settings.max_attempts ?? 0),
  backoff: settings.backoff?.join(", ") ?? "",
  delete_after: settings.delete_after ?? "",
});

export function EditGroup({ log, group: { name, settings } }: { log: string; group: Group }) {
  const initial = textsOf(settings);
  const editedSettings = (fields: Fields) =>
    (Object.keys(labels) as Setting[]).filter((field) => fields(field) !== initial[field]);
  /** Checks the edited fields for conflicts, and returns the current filter with the edited lists. */
  const reread = async (fields: Fields, guard: Guard, lists: KeyFilter = {}) => {
    const current = (await get<Group>(groupPath({ log }, name))).settings;
    guard([
      ...editedSettings(fields).map((field) => ({
        label: labels[field],
        shown: initial[field],
        current: textsOf(current)[field],
      })),
      ...filterLists
        .filter((list) => lists[list])
        .map((list) => ({
          label: capitalize(list),
          shown: formatParts(settings.filter?.[list]),
          current: formatParts(current.filter?.[list]),
        })),
    ]);
    return { ...current.filter, ...lists }; // the brokers replace a filter as a whole
  };
  const save = async (fields: Fields, guard: Guard, lists?: KeyFilter) => {
    const edited = (field: Setting) => editedSettings(fields).includes(field);
    // The group is read after a review too, because the user may have taken long over that.
    const filter = await reread(fields, guard, lists);
    await send("PATCH", settingsPath({ log }, name), {
      ...(edited("wait") && { ack_wait: fields("wait").trim() }),
      ...(edited("attempts") && { max_attempts: parseCount(fields("attempts")) }),
      ...(edited("backoff") && { backoff: splitList(fields("backoff")) }),
      ...(edited("delete_after") && { delete_after: fields("delete_after").trim() || "0s" }),
      ...(lists && { filter }),
    });
    return `Saved the settings of ${name}`;
  };
  const run = async (fields: Fields, guard: Guard): Promise<string | Review> => {
    const lists = editedLists(fields, settings.filter);
    const deletion = deletionWarning(initial.delete_after, fields("delete_after").trim());
    if (Object.keys(lists).length === 0) {
      if (!deletion) return save(fields, guard);
      const summary = <p>{name} will be a temporary group.</p>;
      return { summary, warnings: [deletion], confirm: "Save", run: () => save(fields, guard) };
    }
    const review = reviewFilter(name, await reread(fields, guard, lists), lists);
    return {
      ...review,
      warnings: [...review.warnings, deletion],
      run: () => save(fields, guard, lists),
    };
  };
  return (
    <Action label="Edit" title={`Edit group ${name}`} confirm="Save" run={run}>
      <div class="fields">
        <Field
          label={labels.wait}
          name="wait"
          initial={initial.wait}
          required
          hint="Time allowed to settle a message"
        />
        <Field
          label={labels.attempts}
          name="attempts"
          initial={initial.attempts}
          required
          hint="Before a dead letter; 0 for no limit"
        />
      </div>
      <Field
        label={labels.backoff}
        name="backoff"
        initial={initial.backoff}
        hint="Delays before each redelivery; the last one repeats. Empty restores the default"
      />
      <DeleteAfterField initial={initial.delete_after} />
      <FilterFields initial={settings.filter} />
    </Action>
  );
}
