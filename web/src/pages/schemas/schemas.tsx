// SPDX-License-Identifier: Apache-2.0

import { withQuery } from "../../api/client";
import { type NoRegistry, schemaAddress, schemasPath } from "../../api/schemas";
import type { Caller, Log, Page } from "../../api/types";
import { setParams, useParams } from "../../hooks/browser";
import { useQuery, useSlices } from "../../hooks/query";
import { Data } from "../../ui/content";
import { Empty } from "../../ui/feedback";
import { Search, Select } from "../../ui/form";
import { Card, PageHeader } from "../../ui/layout";
import { Table } from "../../ui/table";
import { SchemaByID, Subject } from "./subject";

function Subjects({ namespace, filter }: { namespace: string; filter: string }) {
  const { data, error } = useQuery<NoRegistry & { items?: string[] }>(
    schemasPath(namespace, "subjects"),
    10_000,
  );
  const items = (data?.items ?? []).filter((s) => s.toLowerCase().includes(filter.toLowerCase()));
  const listing = useSlices({ data: data && { items }, error });
  let empty = (
    <Empty title="No subjects yet" command="margay schema register SUBJECT FILE">
      A serializer also registers its schema when it first writes a record.
    </Empty>
  );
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

/** The subjects of the namespaces in which the caller has logs. */
function SubjectList({ caller }: { caller: Caller }) {
  const param = useParams();
  const logs = useQuery<Page<Log>>(withQuery("/v1/logs", { limit: 1000 }), 30_000);
  const used = logs.data?.items?.map((l) => l.log.slice(0, l.log.lastIndexOf("/"))) ?? [];
  const own = used.find((name) => name.startsWith(`${caller.tenant}/`));
  const namespace = param("namespace") || (own ?? `${caller.tenant}/default`);
  const filter = param("filter").trim();
  const tools = (
    <>
      <Select
        label="Namespace"
        value={namespace}
        options={[...new Set([namespace, ...used])].sort()}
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
          <Subjects key={`${namespace} ${filter}`} namespace={namespace} filter={filter} />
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
