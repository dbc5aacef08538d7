// SPDX-License-Identifier: Apache-2.0

const exact = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", {
  notation: "compact",
  maximumSignificantDigits: 3,
  maximumFractionDigits: 2,
  roundingPriority: "lessPrecision",
});
const relative = new Intl.RelativeTimeFormat("en", { style: "narrow", numeric: "auto" });

export const absent = "–";

/** Extends a format to values that are not known. */
const optional = (format: (n: number) => string) => (n?: number | null) =>
  n === undefined || n === null ? absent : format(n);

export const count = optional(exact.format);
export const rate = optional((n) => `${short.format(n)}/s`);

export const bytes = optional((n) => {
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  const power = Math.min(
    Math.floor(Math.log10(Math.max(Number(n.toPrecision(3)), 1)) / 3),
    units.length - 1,
  );
  return `${short.format(n / 1000 ** power)} ${units[power]}`;
});

export const byteRate = optional((n) => `${bytes(n)}/s`);
export const latency = optional((s) =>
  s >= 0.9995 ? `${short.format(s)} s` : `${short.format(s * 1000)} ms`,
);

/** Formats a number of processor cores as a percentage of one. */
export const cpu = optional((cores) => `${short.format(cores * 100)}%`);

export const plural = (n: number, noun: string) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;
/** Joins the first few names, and counts the others. */
export const listSome = (names: string[]) =>
  names.slice(0, 3).join(", ") + (names.length > 3 ? ` and ${count(names.length - 3)} more` : "");

export const capitalize = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);

/** Returns a time as "5m ago" or "in 3d". */
export function fromNow(time: string): string {
  const seconds = (Date.parse(time) - Date.now()) / 1000;
  const units = [
    ["day", 86_400],
    ["hour", 3600],
    ["minute", 60],
  ] as const;
  const [unit, size] = units.find(([, size]) => Math.abs(seconds) >= 2 * size) ?? ["second", 1];
  return relative.format(Math.round(seconds / size), unit);
}

export const clock = (time: Date) => time.toTimeString().slice(0, 8);

/** Returns a local time with milliseconds if it is today, and otherwise with the date. */
export function timestamp(time?: string): string {
  if (!time) return absent;
  const t = new Date(time);
  if (t.toDateString() !== new Date().toDateString())
    return `${t.toDateString().slice(4)} ${clock(t)}`;
  return `${clock(t)}.${String(t.getMilliseconds()).padStart(3, "0")}`;
}

export function sum<T>(items: T[] | null, pick: (item: T) => number): number {
  return (items ?? []).reduce((total, item) => total + pick(item), 0);
}
