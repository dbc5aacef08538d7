// SPDX-License-Identifier: Apache-2.0

import { realName } from "../../hooks/names";

/** Links to a log's page. The servers' own logs, such as the schema registry's, have none. */
export function LogName({ name }: { name: string }) {
  if (name.startsWith("_system/")) return <span title="The servers' own log">{name}</span>;
  return <a href={`#/logs/${name}`}>{realName(name)}</a>;
}
