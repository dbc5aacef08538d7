// SPDX-License-Identifier: Apache-2.0

import { withQuery } from "../../api/client";
import { type NoRegistry, schemaAddress, schemasPath } from "../../api/schemas";
import type { Caller, Log, Page } from "../../api/types";
import { setParams, useParams } from "../../hooks/browser";
import { readJson, useQuery, useSlices } from "../../hooks/query";
import { Data } from "../../ui/content";
import { Empty } from "../../ui/feedback";
import { Search, Select } from "../../ui/form";
import { Card, PageHeader } from "../../ui/layout";
import { Table } from "../../ui/table";
import { SchemaByID, Subject } from "./subject";

type SubjectNames = NoRegistry & { items?: string[] };

/** The most namespaces that an empty page asks for their subjects. */
const maxSearched = 20;

/** Returns those of the namespaces, separated by spaces, that have subjects. */
async function readOccupied(namespaces: string, signal: AbortSignal) {
  const occupied: string[] = [];
  // One at a time, because all tabs share six connections.
  for (const namespace of namespaces.split(" ")) {
    const found = await readJson<SubjectNames>(schemasPath(namespace, "subjects"), signal).catch(
      () => undefined, // the links are only a hint
    );
    if (found?.items?.length) occupied.push(namespace);
  }
  return occupied;
}

function NoSubjects({ namespace, others }: { namespace: string; others: string[] }) {
  const { data } = useQuery(others.slice(0, maxSearched).join(" "), 60_000, readOccupied);
  return (
    <Empty title={`No subjects in ${namespace}`} command="margay schema register SUBJECT FILE">
      A serializer also registers its schema when it first writes a record. Each namespace has its
      own subjects.
      {data?.map((other, i) => (
        <span key={other}>
          {i === 0 ? " There are some in " : ", "}
          <a href={schemaAddress(other, {})}>{other}</a>
        </span>
      ))}
    </Empty>
  );
}

function Subjects(props: { namespace: string; others: string[]; filter: string }) {
  const { namespace, others, filter } = props;
  const { data, error } = useQuery<SubjectNames>(schemasPath(namespace, "subjects"), 10_000);
  const items = (data?.items ?? []).filter((s) => s.toLowerCase().includes(filter.toLowerCase()));
  const listing = useSlices({ data: data && { items }, error }, filter);
  let empty = <NoSubjects namespace={namespace} others={others} />;
  if (filter) empty = <Empty title="No subjects match" />;
  if (data?.no_registry)
    empty = (
      <Empty title="No schema registry" command="margay serve --schema-registry">
        The setting gateway.registry names an external one instead, and gateway.registry_tenant the
        tenant that may read it.
      </Empty>
    );
  return (
    <Table
      listing={listing}
      id={(subject) => subject}
      empty={empty}
      columns={[
        {
          title: "Subject",
          kind: "fill",
          cell: (subject) => (
            <a class="clip" href={schemaAddress(namespace, { subject })}>
              <Data text={subject} />
            </a>
          ),
        },
      ]}
    />
  );
}

/** The subjects of the namespaces in which the caller has logs, or which it administers. */
function SubjectList({ caller }: { caller: Caller }) {
  const param = useParams();
  const logs = useQuery<Page<Log>>(withQuery("/v1/logs", { limit: 1000 }), 30_000);
  const used = logs.data?.items?.map((l) => l.log.slice(0, l.log.lastIndexOf("/"))) ?? [];
  const own = used.find((name) => name.startsWith(`${caller.tenant}/`));
  const namespace = param("namespace") || (own ?? `${caller.tenant}/default`);
  const listed = useQuery<Page<{ name: string }>>(
    caller.admin
      ? withQuery(`/v1/tenants/${caller.tenant}/namespaces`, { limit: 1000 })
      : undefined,
    30_000,
  );
  const administered = listed.data?.items?.map((n) => `${caller.tenant}/${n.name}`) ?? [];
  const known = [...new Set([namespace, ...used, ...administered])].sort();
  const filter = param("filter").trim();
  const tools = (
    <>
      <Select
        label="Namespace"
        value={namespace}
        options={known}
        onChange={(chosen) => setParams({ namespace: chosen })}
      />
      <Search label="Filter by name" />
    </>
  );
  return (
    <>
      <PageHeader title="Schemas" subtitle="The Avro, Protobuf and JSON schemas of records" />
      <Card title="Subjects" tools={tools}>
        {(logs.data || logs.error) && (
          <Subjects
            key={`${namespace} ${filter}`}
            namespace={namespace}
            others={known.filter((n) => n !== namespace)}
            filter={filter}
          />
        )}
      </Card>
    </>
  );
}

export function SchemasPage({ caller }: { caller: Caller }) {
  const param = useParams();
  const [namespace, subject, id] = [param("namespace"), param("subject"), param("id")];
  if (namespace && id) return <SchemaByID namespace={namespace} id={id} subject={subject} />;
  if (namespace && subject) return <Subject namespace={namespace} subject={subject} />;
  return <SubjectList caller={caller} />;
}
