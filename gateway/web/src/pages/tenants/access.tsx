// SPDX-License-Identifier: Apache-2.0

import type { Caller } from "../../api/types";
import { Card, Facts, PageHeader } from "../../ui/layout";
import { GroupsWithDeadLetters, StuckConsumers } from "../consumers/attention";
import { LogTable } from "../logs/list";
import { Chips } from "./resources";

/** The overview for a caller that is not an operator. */
export function AccessPage({ caller }: { caller: Caller }) {
  return (
    <>
      <PageHeader title="Overview" subtitle={`Tenant ${caller.tenant}`} />
      <StuckConsumers />
      <GroupsWithDeadLetters />
      <Card title="Your access">
        <Facts facts={{ "Signed in as": caller.name, Grants: <Chips texts={caller.grants} /> }} />
      </Card>
      <LogTable />
    </>
  );
}
