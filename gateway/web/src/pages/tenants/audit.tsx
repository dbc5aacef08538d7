// SPDX-License-Identifier: Apache-2.0

import { useMemo } from "preact/hooks";
import { tenantPath, withQuery } from "../../api/client";
import { toError } from "../../api/http";
import type { AuditEntry, Caller, Page } from "../../api/types";
import { useParams } from "../../hooks/browser";
import { pageSize, usePager, useQuery } from "../../hooks/query";
import { escapeControls } from "../../text/bytes";
import { count, timestamp } from "../../text/format";
import { parseTime, seconds } from "../../text/units";
import { Data } from "../../ui/content";
import { openDialog } from "../../ui/dialog";
import { Alert, Empty } from "../../ui/feedback";
import { Field } from "../../ui/form";
import { Card, Facts, PageHeader } from "../../ui/layout";
import { QueryForm } from "../../ui/query";
import { type Column, Table } from "../../ui/table";

function showEntry(e: AuditEntry) {
  const text = (value?: string) => (value ? <Data text={value} limit={value.length} /> : undefined);
  const facts = {
    ID: e.id,
    Time: e.time,
    Actor: text(e.actor),
    Subject: text(e.subject),
    Address: text(e.address),
    Action: text(e.action),
    Resource: text(e.resource),
    Detail: text(e.detail),
    Result: text(e.result),
    Repeats: e.repeats,
    Tenant: text(e.tenant),
    "Recorded by": text(e.node ?? "control plane"),
    "Request ID": text(e.request_id),
  };
  openDialog("Audit entry", <Facts facts={facts} />);
}

/** Drops the fixed words of a path, which would push its end out of the column. */
const shorten = (resource: string) =>
  resource.replace(/^\/v1\/tenants\/([^/]+)\/namespaces\//, "$1/").replace(/^\/v1\//, "");

const columns: Column<AuditEntry>[] = [
  { title: "Time", folds: true, cell: (e) => <time dateTime={e.time}>{timestamp(e.time)}</time> },
  {
    title: "Actor",
    folds: true,
    cell: (e) => (
      <div class="clip short" title={escapeControls(e.actor ?? "")}>
        <Data text={e.actor} />
      </div>
    ),
  },
  {
    title: "Action",
    cell: (e) => (
      <>
        <div>{escapeControls(e.action)}</div>
        <small class="clip">
          {e.node ? `broker ${escapeControls(e.node)}` : "control plane"}
          {e.repeats && ` · ${count(e.repeats + 1)} times`}
        </small>
      </>
    ),
  },
  {
    title: "Resource",
    kind: "fill",
    cell: (e) => (
      <>
        <button type="button" class="clip" title="Show details" onClick={() => showEntry(e)}>
          <Data text={shorten(e.resource)} />
        </button>
        {e.detail && (
          <small class="clip">
            <Data text={e.detail} />
          </small>
        )}
      </>
    ),
  },
  {
    title: "Result",
    folds: true,
    cell: (e) => (
      <span class={e.result === "ok" ? "chip" : "chip bad"}>{escapeControls(e.result)}</span>
    ),
  },
];

/** Converts an age, also without its minus as in the CLI, or a date. */
function parseSince(text: string): { time?: string; error?: Error } {
  if (!text) return {};
  try {
    return { time: parseTime(Number.isNaN(seconds(text)) ? text : `-${text}`) };
  } catch (error) {
    return { error: toError(error) };
  }
}

function AuditEntries({ caller }: { caller: Caller }) {
  const param = useParams();
  const names = ["since", "actor", "action", "log", "after"];
  const values = Object.fromEntries(names.map((name) => [name, param(name).trim()]));
  // An age is resolved once, or each rendering would start another listing.
  const since = useMemo(() => parseSince(values.since ?? ""), [values.since]);
  const base = caller.operator ? "/v1" : tenantPath(caller.tenant);
  const path = withQuery(`${base}/audit`, { ...values, since: since.time });
  const pager = usePager(path);
  const pagePath = withQuery(path, { order: "newest", limit: pageSize, cursor: pager.cursor });
  const query = useQuery<Page<AuditEntry>>(since.error ? undefined : pagePath, 5000);
  const actions = useQuery<Page<string>>(`${base}/audit/actions`, 15_000).data?.items ?? [];
  // The address may name an action that no entry has.
  const offered = [...new Set(["", values.action ?? "", ...actions])].sort();
  const filtered = Object.values(values).some(Boolean);
  return (
    <Card title="Entries">
      <QueryForm values={values}>
        <Field label="Since" name="since" placeholder="2h, or a date" />
        <Field label="Actor" name="actor" placeholder="name or tenant/name" />
        <Field label="Action" name="action" options={offered} initial={values.action} />
        <Field label="Log" name="log" placeholder="orders" />
        <Field label="After ID" name="after" pattern="[0-9]+" />
      </QueryForm>
      <p class="query-note muted">
        Ordinary writes are not recorded. That includes the keys that applications and margay del
        delete, even with --all. A deletion in the console is recorded, without the key.
      </p>
      <Alert error={since.error} />
      {!since.error && (
        <Table
          listing={{ ...query, pager }}
          id={(e) => e.id}
          empty={<Empty title={filtered ? "No entries match" : "No entries"} />}
          columns={columns}
        />
      )}
    </Card>
  );
}

/** The audit log of all tenants for an operator, or else that of the caller's tenant. */
export function AuditPage({ caller }: { caller: Caller }) {
  return (
    <>
      <PageHeader title="Audit log" subtitle="Changes, destructive commands and refused requests" />
      {caller.admin ? (
        <AuditEntries caller={caller} />
      ) : (
        <Empty title="Your key cannot read the audit log">
          That needs the grant admin, or in the tenant default an operator's key.
        </Empty>
      )}
    </>
  );
}
