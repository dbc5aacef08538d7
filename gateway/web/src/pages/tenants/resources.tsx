// SPDX-License-Identifier: Apache-2.0

import type { ComponentChildren } from "preact";
import { create, send } from "../../api/client";
import type { Resource } from "../../api/types";
import { usePages } from "../../hooks/query";
import { capitalize } from "../../text/format";
import { Action, openDialog } from "../../ui/dialog";
import { Ago, Empty, Warning } from "../../ui/feedback";
import { CopyButton, type Fields, NameField } from "../../ui/form";
import { Card } from "../../ui/layout";
import { type Column, Table } from "../../ui/table";

export function Chips({ texts }: { texts: string[] }) {
  return (
    <div class="row">
      {[...new Set(texts)].map((text) => (
        <code key={text} class="chip">
          {text}
        </code>
      ))}
    </div>
  );
}

function Secret({ secret }: { secret: string }) {
  return (
    <>
      <p>Copy the key now. Margay stores only its hash and cannot show it again.</p>
      <pre>{secret}</pre>
      <div class="row">
        <CopyButton label="Copy key" text={secret} />
      </div>
    </>
  );
}

interface Props {
  kind: "tenant" | "namespace" | "role" | "key";
  parent: string;
  /** Explains the kind while there are none. */
  purpose: string;
  /** The condition or consequence of deleting one. */
  warning: string;
  /** The name of the key that the session uses, if the list can have it. */
  ownKey?: string;
  columns?: Column<Resource>[];
  /** Further fields for creating one, which spec reads. */
  children?: ComponentChildren;
  spec?(fields: Fields): object;
}

/** Lists, creates and deletes one kind of named resource. */
export function Resources({
  kind,
  parent,
  purpose,
  warning,
  ownKey,
  columns = [],
  children,
  spec,
}: Props) {
  const path = `${parent}/${kind}s`;
  const listing = usePages<Resource>(path, 10_000);
  const add = async (fields: Fields) => {
    const { name, secret } = await create<Resource>(kind, path, {
      name: fields("name"),
      ...spec?.(fields),
    });
    if (secret) openDialog(`Key ${name}`, <Secret secret={secret} />);
    return `Created ${name}`;
  };
  const verb = kind === "key" ? "Revoke" : "Delete";
  const remove = ({ name }: Resource) => (
    <Action
      label={verb}
      title={`${verb} ${kind} ${name}`}
      tone="danger"
      run={() => send("DELETE", `${path}/${name}`).then(() => `${verb}d ${name}`)}
    >
      <p>{warning}</p>
      {name === ownKey && (
        <Warning>You are signed in with this key, so your session ends too.</Warning>
      )}
    </Action>
  );
  return (
    <Card
      title={capitalize(`${kind}s`)}
      tools={
        <Action label={`Create ${kind}`} tone="primary" run={add}>
          <NameField />
          {children}
        </Action>
      }
    >
      <Table
        listing={listing}
        id={(r) => r.name}
        empty={<Empty title={`No ${kind}s yet`}>{purpose}</Empty>}
        columns={[
          {
            title: "Name",
            cell: (r) =>
              kind === "tenant" ? (
                <a class="wraps" href={`#/tenants/${r.name}`}>
                  {r.name}
                </a>
              ) : (
                <strong class="wraps">{r.name}</strong>
              ),
          },
          ...columns,
          { title: "Created", minor: true, cell: (r) => <Ago time={r.created_at} /> },
          { title: "Actions", kind: "actions", cell: remove },
        ]}
      />
    </Card>
  );
}
