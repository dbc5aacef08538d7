// SPDX-License-Identifier: Apache-2.0

import { useMemo } from "preact/hooks";
import { type Params, withQuery } from "../../api/client";
import { type Schema, schemaAddress, schemasPath } from "../../api/schemas";
import { setParams, useParams } from "../../hooks/browser";
import { type Query, useQuery } from "../../hooks/query";
import { escapeControls, indentJSON } from "../../text/bytes";
import { type DiffLine, diffLines } from "../../text/diff";
import { plural } from "../../text/format";
import { Empty, Progress } from "../../ui/feedback";
import { CopyButton, Select } from "../../ui/form";
import { Card, Facts, PageHeader } from "../../ui/layout";

/** A version never changes, so it is reloaded only in case of an error. */
const useSchema = (namespace: string, params: Params | undefined) =>
  useQuery<Schema>(params && withQuery(schemasPath(namespace, "schema"), params), 60_000);

/** Returns a schema's lines in one layout, so that a comparison shows no changes of white space. */
const linesOf = (text: string) =>
  indentJSON(text)
    .trimEnd()
    .split(/\r?\n/)
    .map((line) => escapeControls(line.replaceAll("\t", "  ")));

const referencesOf = ({ references }: Schema) =>
  references?.map((r) => escapeControls(`${r.name} = ${r.subject}, version ${r.version}`)) ?? [];

function SchemaText({ namespace, query }: { namespace: string; query: Query<Schema> }) {
  const { data } = query;
  const text = useMemo(() => linesOf(data?.schema ?? "").join("\n"), [data?.schema]);
  if (!data) return <Progress query={query} />;
  if (data.no_registry) return <Empty title="No schema registry" />;
  const references = data.references?.map(({ name, subject, version }, i) => (
    <div key={name}>
      <a href={schemaAddress(namespace, { subject, version })}>{referencesOf(data)[i]}</a>
    </div>
  ));
  return (
    <div class="stack schema">
      <Facts
        facts={{ Format: data.schemaType, ID: data.id, GUID: data.guid, References: references }}
      />
      <pre>{text}</pre>
      <div class="row">
        <CopyButton label="Copy schema" text={data.schema ?? ""} />
      </div>
    </div>
  );
}

/** Joins the lines of each run, because a schema may have tens of thousands. */
function runsOf(lines: DiffLine[]) {
  const signs = { same: " ", added: "+", removed: "-" };
  const runs: DiffLine[] = [];
  for (const { change, text } of lines) {
    const line = `${signs[change]} ${text}\n`;
    const last = runs.at(-1);
    if (last?.change === change) last.text += line;
    else runs.push({ change, text: line });
  }
  return runs;
}

function Changes({ before, after }: { before: Schema; after: Schema }) {
  const runs = useMemo(() => {
    const all = (s: Schema) => referencesOf(s).concat(linesOf(s.schema ?? ""));
    return runsOf(diffLines(all(before), all(after)));
  }, [before, after]);
  if (runs.every((run) => run.change === "same")) return <Empty title="The texts are equal" />;
  return (
    <div class="schema">
      <pre>
        {runs.map(({ change, text }, i) => {
          if (change === "same") return text;
          return change === "added" ? (
            <ins key={i} class="good">
              {text}
            </ins>
          ) : (
            <del key={i} class="bad">
              {text}
            </del>
          );
        })}
      </pre>
    </div>
  );
}

/** One version of a subject, and how it differs from another, by default the previous one. */
export function Subject({ namespace, subject }: { namespace: string; subject: string }) {
  const param = useParams();
  const listed = useQuery<{ items?: number[]; compatibility?: string }>(
    withQuery(schemasPath(namespace, "versions"), { subject }),
    10_000,
  );
  const all = listed.data?.items?.map(String).toReversed() ?? [];
  const version = param("version") || all[0];
  const others = all.filter((v) => v !== version);
  const against =
    param("against") || (others.find((v) => Number(v) < Number(version)) ?? others.at(-1));
  const shown = useSchema(namespace, version ? { subject, version } : undefined);
  const other = useSchema(namespace, against ? { subject, version: against } : undefined);
  const level = listed.data?.compatibility;
  const subtitle = [namespace, plural(all.length, "version"), level && `compatibility ${level}`];
  const choose = (label: string, value: string, options: string[], change: (v: string) => void) => (
    <Select
      label={label}
      value={`Version ${value}`}
      options={[...new Set([...options, value])].map((v) => `Version ${v}`)}
      onChange={(chosen) => change(chosen.replace("Version ", ""))}
    />
  );
  // The changes always lead from the older version to the newer.
  const [older, newer] = Number(against) < Number(version) ? [other, shown] : [shown, other];
  return (
    <>
      <PageHeader
        title={escapeControls(subject)}
        parent="schemas"
        subtitle={subtitle.filter(Boolean).join(" · ")}
      />
      <Progress query={listed} />
      {version && (
        <div class="columns top">
          <Card
            title="Schema"
            tools={choose("Version", version, all, (v) => setParams({ version: v, against: "" }))}
          >
            <SchemaText namespace={namespace} query={shown} />
          </Card>
          <Card
            title="Differences"
            tools={
              against && choose("Compare with", against, others, (v) => setParams({ against: v }))
            }
          >
            {!against && <Empty title="The subject has no other version" />}
            {against && <Progress query={other} />}
            {older.data && newer.data && <Changes before={older.data} after={newer.data} />}
          </Card>
        </div>
      )}
    </>
  );
}

/** The schema that an id means in the context of a subject, which may be empty. */
export function SchemaByID({
  namespace,
  id,
  subject,
}: {
  namespace: string;
  id: string;
  subject: string;
}) {
  const query = useSchema(namespace, { id, subject });
  return (
    <>
      <PageHeader title={`Schema ${escapeControls(id)}`} parent="schemas" subtitle={namespace} />
      <Card title="Schema">
        <SchemaText namespace={namespace} query={query} />
      </Card>
    </>
  );
}
