// SPDX-License-Identifier: Apache-2.0

import { create, namespacePath } from "../../api/client";
import type { Caller, Preset } from "../../api/types";
import { parseGrant } from "../../text/grants";
import { Action } from "../../ui/dialog";
import { Field, type Fields, NameField, namePattern } from "../../ui/form";
import { unmatchedField } from "./edit";

export function CreateLog({ preset, caller }: { preset: Preset; caller: Caller }) {
  const grant = caller.grants
    .map(parseGrant)
    .find((g) => g.actions.includes("manage") || g.actions.includes("*"));
  if (!grant) return null;
  const [tenant, namespace] = grant.resource.replaceAll("*", "").split("/");
  const run = async (fields: Fields) => {
    const number = (name: string) => (fields(name) ? Number(fields(name)) : undefined);
    await create(preset, `${namespacePath(fields("tenant"), fields("namespace"))}/${preset}s`, {
      name: fields("name"),
      shards: number("shards"),
      replicas: number("replicas"),
      partitioner: fields("partitioner"),
      unmatched: fields("unmatched") || undefined,
      [preset === "cache" ? "ttl" : "max_age"]: fields("age").trim() || undefined,
    });
    location.hash = `#/${preset}s/${["tenant", "namespace", "name"].map(fields).join("/")}`;
    return `Created ${fields("name")}`;
  };
  return (
    <Action label={`Create ${preset}`} tone="primary" run={run}>
      <NameField />
      <div class="fields">
        <Field
          label="Tenant"
          name="tenant"
          initial={tenant || caller.tenant}
          pattern={namePattern}
          required
        />
        <Field
          label="Namespace"
          name="namespace"
          initial={namespace || "default"}
          pattern={namePattern}
          required
        />
      </div>
      <div class="fields">
        <Field label="Shards" name="shards" placeholder="1" pattern="[0-9]{1,9}" />
        <Field label="Replicas" name="replicas" placeholder="Automatic" pattern="[0-9]{1,9}" />
      </div>
      <Field
        label="Partitioner"
        name="partitioner"
        options={preset === "cache" ? ["xxh64", "murmur2"] : ["murmur2", "xxh64"]}
        hint="The hash that maps keys to shards. Kafka's Java client and franz-go use murmur2. It cannot change later."
      />
      <Field
        label={preset === "cache" ? "Time to live" : "Retention"}
        name="age"
        placeholder="Unlimited"
        hint="Such as 30m, 12h or 7d"
      />
      {preset === "queue" && <Field {...unmatchedField} />}
    </Action>
  );
}
