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

const months = "JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC".split(" ");

/** Gives a time as tables show it, "12:00:05" for today or "JAN 31 2026 12:00:05", a numeric date. */
function withNumericDate(text: string, now: number) {
  const dated = /^\d\d:/.test(text)
    ? `${new Date(now).toDateString().slice(4).toUpperCase()} ${text}`
    : text;
  return dated.replace(/^([A-Z]{3}) (\d\d) (\d{4})/, (_, name, day, year) => {
    const month = String(months.indexOf(name) + 1).padStart(2, "0");
    return `${year}-${month}-${day}`;
  });
}

/** Converts an age such as "-15m", a date or a table's time to RFC 3339. Without a zone it is local. */
export function parseTime(text: string, now = Date.now()): string {
  const trimmed = withNumericDate(text.trim().toUpperCase(), now);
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

/** Like parseTime, but returns the last microsecond of a local time's second or millisecond. */
export function parseEndOfTime(text: string): string {
  const time = parseTime(text);
  if (/(^|[ T])\d\d:\d\d:\d\d\.\d{3}$/.test(text.trim())) return time.replace("Z", "999Z");
  if (/(^|[ T])\d\d:\d\d:\d\d$/.test(text.trim())) return time.replace("000Z", "999999Z");
  return time;
}
