// SPDX-License-Identifier: Apache-2.0

import type { Resource } from "../../api/types";
import { formatGrant, parseGrant, splitList } from "../../text/grants";
import { Ago } from "../../ui/feedback";
import { Field, type Fields } from "../../ui/form";
import type { Column } from "../../ui/table";
import { Chips, Resources } from "./resources";

const access: Column<Resource> = {
  title: "Access",
  kind: "prose",
  folds: true,
  cell: ({ roles = [], grants = [] }) => (
    <Chips texts={[...roles.map((role) => `role ${role}`), ...grants.map(formatGrant)]} />
  ),
};

const grantsOf = (fields: Fields) => splitList(fields("grants"), "\n").map(parseGrant);

function GrantsField() {
  return (
    <Field
      label="Grants"
      name="grants"
      rows={3}
      placeholder="publish,subscribe:prod/orders"
      hint="One per line, as ACTIONS:NAMESPACE/LOG[:PATTERNS]. The actions are publish, subscribe, consume, read, write, manage, admin and *."
    />
  );
}

export function ApiKeys({ parent, ownKey }: { parent: string; ownKey?: string }) {
  return (
    <Resources
      kind="key"
      ownKey={ownKey}
      parent={parent}
      purpose="Give each application or device its own API key."
      warning="Its tokens stop working and its connections end. This cannot be undone."
      spec={(fields) => ({
        grants: grantsOf(fields),
        roles: splitList(fields("roles")),
        expires_in: fields("expires").trim() || undefined,
      })}
      columns={[
        access,
        {
          title: "Last used",
          minor: true,
          cell: (k) => <Ago time={k.last_used_at} otherwise="never" />,
        },
        {
          title: "Expires",
          folds: "titled",
          cell: (k) => <Ago time={k.expires_at} otherwise="never" />,
        },
      ]}
    >
      <GrantsField />
      <div class="fields">
        <Field label="Roles" name="roles" hint="Separated by commas" />
        <Field label="Expires in" name="expires" placeholder="365d" hint="0 for never" />
      </div>
    </Resources>
  );
}

export function Roles({ parent }: { parent: string }) {
  return (
    <Resources
      kind="role"
      parent={parent}
      purpose="A role names a set of grants that many keys can share."
      warning="No key or provider may refer to it."
      spec={(fields) => ({ grants: grantsOf(fields) })}
      columns={[access]}
    >
      <GrantsField />
    </Resources>
  );
}
