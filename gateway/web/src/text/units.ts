// SPDX-License-Identifier: Apache-2.0

// Converts between the text in forms and the API's values.

const secondsPer: Record<string, number> = {
  ms: 0.001,
  s: 1,
  m: 60,
  h: 3600,
  d: 86_400,
  w: 604_800,
};

/** Returns a duration such as "1d12h" in seconds, or NaN. The server accepts more spellings. */
export function seconds(text: string): number {
  const term = /(\d+(?:\.\d+)?)(ms|[smhdw])/g;
  if (text === "" || text.replace(term, "") !== "") return Number.NaN;
  let total = 0;
  for (const [, n, unit = ""] of text.matchAll(term)) total += Number(n) * (secondsPer[unit] ?? 0);
  return total;
}

/** Parses a size such as "4096", "1.5GB" or "64 MiB". Empty text is 0, which means no limit. */
export function parseBytes(text: string): number {
  if (text.trim() === "") return 0;
  const [, number, prefix = " ", binary] =
    /^(\d+(?:\.\d+)?)\s*(?:([kmgt])(i?))?b?$/.exec(text.trim().toLowerCase()) ?? [];
  const size = Math.round(Number(number) * (binary ? 1024 : 1000) ** " kmgt".indexOf(prefix));
  if (
    !Number.isSafeInteger(size) ||
    (prefix === " " && number?.includes(".")) ||
    (size === 0 && Number(number) > 0)
  )
    throw new Error(`size "${text}": want a number of bytes, or a size such as 500MB or 10GiB`);
  return size;
}

/** Formats a size so that parseBytes returns exactly that size. */
export function exactBytes(size?: number): string {
  if (!size) return "";
  for (const [power, prefix] of [...Array.from("kMGT").entries()].reverse()) {
    const [decimal, binary] = [1000 ** (power + 1), 1024 ** (power + 1)];
    if (size % decimal === 0) return `${size / decimal}${prefix}B`;
    if (size % binary === 0) return `${size / binary}${prefix.toUpperCase()}iB`;
  }
  return String(size);
}

/** Parses a whole number, which may have commas between thousands. Empty text is 0. */
export function parseCount(text: string): number {
  if (!/^(\d{0,15}|\d{1,3}(,\d{3}){1,4})$/.test(text.trim()))
    throw new Error(`number "${text}": want a whole number, such as 5000`);
  return Number(text.replaceAll(",", ""));
}

/** Converts an age such as "-15m" or a date to RFC 3339. A date without a zone is local. */
export function parseTime(text: string, now = Date.now()): string {
  const trimmed = text.trim().toUpperCase();
  const [, date = "", clock = "00:00", zone = ""] =
    /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(Z|[+-]\d\d:\d\d)?)?$/.exec(
      trimmed,
    ) ?? [];
  // Date.parse would turn 30 February into a day of March.
  const exists = new Date(date).getUTCDate() === Number(date.slice(-2));
  let time = exists ? Date.parse(`${date}T${clock}${zone}`) : Number.NaN;
  if (trimmed.startsWith("-")) time = now - 1000 * seconds(text.trim().slice(1));
  if (Number.isNaN(new Date(time).getTime()))
    throw new Error(`time "${text}": want an age such as -15m, or a date such as 2026-01-31 12:00`);
  // A record's time has microseconds, which Date would drop.
  return zone && clock.length > 8 ? `${date}T${clock}${zone}` : new Date(time).toISOString();
}
