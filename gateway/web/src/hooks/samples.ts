// SPDX-License-Identifier: Apache-2.0

import { useEffect, useState } from "preact/hooks";

const keptSeconds = 300;

/** Collects the successive responses of a query for a plot. */
export function useSamples<T>(data: T | undefined) {
  const [samples, setSamples] = useState<{ time: number; data: T }[]>([]);
  useEffect(() => {
    if (data === undefined) return;
    const time = Date.now() / 1000;
    // A reload right after a poll replaces it, because a short interval gives a noisy rate.
    setSamples((old) => [
      ...old.filter((s) => time - s.time < keptSeconds && time - s.time > 1),
      { time, data },
    ]);
  }, [data]);
  return {
    times: samples.map((s) => s.time),
    values: (pick: (data: T) => number) => samples.map((s) => pick(s.data)),
    /** Returns a counter's growth per second. */
    rates: (pick: (data: T) => number) =>
      samples.map((s, i) => {
        const before = samples[i - 1];
        return before
          ? Math.max(0, pick(s.data) - pick(before.data)) / (s.time - before.time)
          : null;
      }),
  };
}
