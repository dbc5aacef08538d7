// SPDX-License-Identifier: Apache-2.0

import { request, send } from "../../api/client";
import type { Quota, QuotaUsage } from "../../api/types";
import { useQuery } from "../../hooks/query";
import { byteRate, bytes, count, rate } from "../../text/format";
import { exactBytes, parseBytes, parseCount } from "../../text/units";
import { Action, type Review } from "../../ui/dialog";
import { Figure, Meter } from "../../ui/figure";
import { Field, type Fields } from "../../ui/form";
import { Card, Facts } from "../../ui/layout";
import { Table } from "../../ui/table";

interface Limit {
  name: keyof Quota;
  label: string;
  format(value?: number): string;
  /** What happens at the limit. */
  effect: string;
}

const [slowWrites, slowReads] = ["writers will be slowed", "readers will be slowed"];
const limits: Limit[] = [
  { name: "records_in", label: "Records in", format: rate, effect: slowWrites },
  { name: "records_out", label: "Records out", format: rate, effect: slowReads },
  { name: "bytes_in", label: "Bytes in", format: byteRate, effect: slowWrites },
  { name: "bytes_out", label: "Bytes out", format: byteRate, effect: slowReads },
  { name: "stored_bytes", label: "Stored bytes", format: bytes, effect: "writes will be refused" },
  { name: "logs", label: "Logs", format: count, effect: "new logs will be refused" },
  {
    name: "connections",
    label: "Connections",
    format: count,
    effect: "new connections will be refused",
  },
];

const isSize = (l: Limit) => l.name.includes("bytes");
const describe = (l: Limit, value?: number) => (value ? l.format(value) : "unlimited");

function EditQuota({ path, shown, usage }: { path: string; shown: Limit[]; usage: QuotaUsage }) {
  const review = async (fields: Fields): Promise<Review> => {
    const changes = shown
      .map((l) => ({ ...l, value: (isSize(l) ? parseBytes : parseCount)(fields(l.name)) }))
      .filter((c) => c.value !== (usage.limits[c.name] ?? 0));
    if (changes.length === 0) throw new Error("nothing has changed");
    // The request replaces the whole quota, so it starts from the current one.
    const response = await request(path);
    const current: Quota = await response.json();
    const quota = Object.fromEntries([
      ...shown.map((l) => [l.name, current[l.name]]),
      ...changes.map((c) => [c.name, c.value]),
    ]);
    const facts = changes.map((c) => [
      c.label,
      `${describe(c, current[c.name])} → ${describe(c, c.value)}`,
    ]);
    return {
      summary: <Facts facts={Object.fromEntries(facts)} />,
      warnings: changes.map(
        (c) =>
          c.value > 0 &&
          c.value <= (usage.used[c.name] ?? 0) &&
          `${c.label} is at ${c.format(usage.used[c.name])} already, so ${c.effect}.`,
      ),
      confirm: "Save",
      run: () =>
        send("PUT", path, quota, response.headers.get("ETag")).then(() => "Saved the quota"),
    };
  };
  return (
    <Action label="Edit quota" confirm="Review" run={review}>
      <div class="pairs">
        {shown.map((l) => (
          <Field
            key={l.name}
            label={/_(in|out)$/.test(l.name) ? `${l.label} per second` : l.label}
            name={l.name}
            initial={
              isSize(l) ? exactBytes(usage.limits[l.name]) : String(usage.limits[l.name] || "")
            }
            placeholder="Unlimited"
          />
        ))}
      </div>
      <small>Sizes take a unit, such as 500MB or 10GiB. Changes apply to open connections.</small>
    </Action>
  );
}

/** The limits of a tenant or a log, each with its usage. */
export function QuotaCard({
  parent,
  kind,
  editable,
}: {
  parent: string;
  kind: "tenant" | "log";
  editable: boolean;
}) {
  const path = `${parent}/quota`;
  const { data, error } = useQuery<QuotaUsage>(`${path}/usage`, 4000);
  const shown = limits.filter((l) => kind === "tenant" || l.format !== count);
  const share = ({ name }: Limit) => {
    const [used, limit] = [data?.used[name], data?.limits[name]];
    return used !== undefined && limit ? <Meter used={used} limit={limit} /> : null;
  };
  return (
    <Card
      title="Quota"
      tools={editable && data && <EditQuota path={path} shown={shown} usage={data} />}
    >
      <Table
        listing={{ data: data && { items: shown }, error }}
        id={(l) => l.name}
        empty={null}
        columns={[
          { title: "Resource", cell: (l) => l.label },
          {
            title: "Used",
            kind: "number",
            cell: (l) => <Figure of={data} value={data?.used[l.name]} format={l.format} />,
          },
          {
            title: "Limit",
            kind: "number",
            cell: (l) => (
              <span class={data?.limits[l.name] ? "" : "muted"}>
                {describe(l, data?.limits[l.name])}
              </span>
            ),
          },
          { title: "Share", kind: "prose", minor: true, cell: share },
        ]}
      />
    </Card>
  );
}
