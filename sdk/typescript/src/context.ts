// SPDX-License-Identifier: Apache-2.0

import { closeSync, existsSync, openSync, readSync } from "node:fs";
import { homedir } from "node:os";
import { basename, isAbsolute, join } from "node:path";
import { isMap, isScalar, LineCounter, parseDocument } from "yaml";
import { ConfigError } from "./errors.js";

const fields = ["addresses", "api_key", "ca", "http", "name", "namespace", "tenant"] as const;
const maxFile = 1 << 20;

/** The text fields of a context file. */
export type Context = Partial<Record<(typeof fields)[number], string>>;

function configDir(): string {
  const { XDG_CONFIG_HOME, APPDATA } = process.env;
  const bases = [XDG_CONFIG_HOME, process.platform === "win32" ? APPDATA : undefined];
  const base = bases.find((dir) => dir && isAbsolute(dir)) ?? join(homedir(), ".config");
  return join(base, "margay");
}

/** Finds a context by its name or path, or else the current one, as the margay command does. */
export function findContext(name: string | undefined): Context {
  const saved = (name: string) => join(configDir(), "contexts", `${name}.yaml`);
  if (name) {
    return readContext(basename(name) === name && !name.endsWith(".yaml") ? saved(name) : name);
  }
  const pointer = join(configDir(), "current");
  const current = existsSync(pointer) && saved(readText(pointer).trim());
  return current && existsSync(current) ? readContext(current) : {};
}

export function readText(path: string): string {
  const data = new Uint8Array(maxFile + 1);
  let size = 0;
  try {
    const file = openSync(path, "r");
    try {
      for (let n = 1; n > 0; size += n) n = readSync(file, data.subarray(size));
    } finally {
      closeSync(file);
    }
  } catch (error) {
    throw new ConfigError(`read ${path}: ${(error as Error).message}`);
  }
  if (size > maxFile) throw new ConfigError(`read ${path}: larger than ${maxFile} bytes`);
  const encoding = { "255,254": "utf-16le", "254,255": "utf-16be" }[data.subarray(0, 2).join()];
  return new TextDecoder(encoding).decode(data.subarray(0, size));
}

/** Reads a context file. Its errors never quote the API key. */
export function readContext(path: string): Context {
  // Web pages put no-break spaces in copied text, and the parser takes no lone CR for a line break.
  const text = readText(path).replaceAll("\u00a0", " ").replace(/\r\n?/g, "\n");
  const lineCounter = new LineCounter();
  const fault = (offset: number, what: string) => {
    const where = `${path}: line ${lineCounter.linePos(offset).line}`;
    return new ConfigError(`read context ${where}: ${what.replace(/mgk_.*/s, "mgk_...")}`);
  };
  const { errors, contents } = parseDocument(text, { lineCounter, prettyErrors: false });
  if (errors[0]) throw fault(errors[0].pos[0], errors[0].message);
  if (!isMap(contents)) throw fault(0, 'want fields of the form "key: value"');
  const context: Context = {};
  for (const { key, value } of contents.items) {
    const name = fields.find((field) => isScalar(key) && key.value === field);
    if (!name) throw fault(key.range[0], `want one of ${fields.join(", ")}, not field "${key}"`);
    if (name === "addresses" || value === null) continue;
    if (!isScalar(value)) throw fault(value.range[0], `${name}: want a single value`);
    if (value.value !== null) context[name] = value.source; // as written: a tenant may be named 007
  }
  return context;
}
