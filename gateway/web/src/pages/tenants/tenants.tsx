// SPDX-License-Identifier: Apache-2.0

import { tenantPath } from "../../api/client";
import type { Caller } from "../../api/types";
import { PageHeader, Tabs } from "../../ui/layout";
import { ApiKeys, Roles } from "./credentials";
import { QuotaCard } from "./quota";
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
    keys: <ApiKeys parent={parent} ownKey={tenant === caller.tenant ? caller.name : undefined} />,
    roles: <Roles parent={parent} />,
    namespaces: (
      <Resources
        kind="namespace"
        parent={parent}
        purpose="Creating a log also creates its namespace."
        warning="It must have no logs."
      />
    ),
    quota: <QuotaCard parent={parent} kind="tenant" editable={caller.operator} />,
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
