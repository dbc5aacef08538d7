// SPDX-License-Identifier: Apache-2.0

import type { Log, Page } from "../api/types";
import { useQuery } from "./query";

/** The names of Kafka topics that are stored under others, by the full names of their logs. */
let kafkaNames = new Map<string, string | undefined>();

/** Loads the names for realName. The caller is rendered again when they arrive. */
export function useRealNames() {
  const { data } = useQuery<Page<Log>>("/v1/logs?renamed=true&limit=1000", 15_000);
  kafkaNames = new Map(data?.items?.map((l) => [l.log, l.kafka_name]));
}

/** Returns the full name by which users know a log. Requests and links keep the stored one. */
export const realName = (log: string, kafkaName = kafkaNames.get(log)) =>
  kafkaName ? log.slice(0, log.lastIndexOf("/") + 1) + kafkaName : log;
