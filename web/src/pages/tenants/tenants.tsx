// SPDX-License-Identifier: Apache-2.0

import { tenantPath } from "../../api/client";
import type { Caller } from "../../api/types";
import { useQuery } from "../../hooks/query";
import { byteRate, bytes, capitalize, count, rate } from "../../text/format";
import { Progress } from "../../ui/feedback";
import { Card, Facts, PageHeader, Tabs } from "../../ui/layout";
import { ApiKeys, Roles } from "./credentials";
import { Resources } from "./resources";

export function TenantsPage() {
  return (
    <>
      <PageHeader
        title="Tenants and keys"
        subtitle="Each tenant has its own namespaces, logs, roles and API keys"
      />
      <Resources
        kind="tenant"
        parent="/v1"
        purpose="Create one for each team or customer."
        warning="It must have no namespaces, keys, roles or providers."
      />
    </>
  );
}

const quotas = {
  records_in: rate,
  records_out: rate,
  bytes_in: byteRate,
  bytes_out: byteRate,
  stored_bytes: bytes,
  logs: count,
  connections: count,
};

function Quota({ parent }: { parent: string }) {
  const quota = useQuery<Record<string, number>>(`${parent}/quota`, 10_000);
  const facts = Object.entries(quotas).map(([name, format]) => [
    capitalize(name.replace("_", " ")),
    quota.data?.[name] ? format(quota.data[name]) : "unlimited",
  ]);
  return (
    <Card title="Quota">
      <Progress query={quota} />
      {quota.data && <Facts facts={Object.fromEntries(facts)} />}
    </Card>
  );
}

export function TenantPage({
  caller,
  tenant,
  tab,
}: {
  caller: Caller;
  tenant: string;
  tab?: string;
}) {
  const parent = tenantPath(tenant);
  const tabs = {
    keys: <ApiKeys parent={parent} />,
    roles: <Roles parent={parent} />,
    namespaces: (
      <Resources
        kind="namespace"
        parent={parent}
        purpose="Creating a log also creates its namespace."
        warning="It must have no logs."
      />
    ),
    quota: <Quota parent={parent} />,
  };
  return (
    <>
      <PageHeader
        title={tenant}
        parent={caller.operator ? "tenants" : undefined}
        subtitle="Credentials, namespaces and limits of this tenant"
      />
      <Tabs base={`#/tenants/${tenant}`} current={tab} tabs={tabs} />
    </>
  );
}
