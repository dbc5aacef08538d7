// SPDX-License-Identifier: Apache-2.0

// The fleet's state, derived from the three logs.

import { follow } from "./gateway.js";

/** @typedef {{time: number, seq: number, celsius: number, target: number}} Reading */
/** @typedef {{id: string, city: string, online: boolean}} Device */
/** @typedef {{offset: number, id: string, target: number, sent: number}} Command */

/** The length of the plotted history, in milliseconds. */
export const HISTORY = 120_000;

/** @type {Map<string, string>} */
const registry = new Map();
/** @type {Map<string, Reading[]>} */
export const readings = new Map();
/** @type {Map<number, Command>} */
export const pending = new Map();
/** @type {(Command & {took: number, error: string})[]} */
export const acknowledged = [];

/**
 * Decodes a value. Malformed JSON becomes an empty object.
 * @param {string | null | undefined} value
 */
function decode(value) {
  try {
    return Object(JSON.parse(value ?? ""));
  } catch {
    return {};
  }
}

export const tails = [
  follow("/caches/registry/keys", { snapshot: "true" }, ({ change, key, value }) => {
    if (change === "reset") registry.clear();
    else if (key && change === "put") registry.set(key, value ?? "");
    else if (key) registry.delete(key);
  }),

  follow("/streams/telemetry/records", { from: `-${HISTORY / 1000}s` }, (record) => {
    const [, id = ""] = record.key?.split("/") ?? [];
    const { seq, celsius, target } = decode(record.value);
    if (![seq, celsius, target].every(Number.isFinite)) return;
    const time = Date.parse(record.append_time);
    const series = readings.get(id) ?? [];
    series.push({ time, seq, celsius, target });
    while (series[0] && series[0].time < time - HISTORY) series.shift();
    readings.set(id, series);
  }),

  follow("/streams/commands/records", { from: "earliest" }, (record) => {
    const [, id = "", kind] = record.key?.split("/") ?? [];
    const { offset } = record;
    const time = Date.parse(record.append_time);
    const value = decode(record.value);
    const command = pending.get(value.command);
    if (kind === "command") {
      const target = typeof value.target === "number" ? value.target : Number.NaN;
      pending.set(offset, { offset, id, target, sent: time });
    } else if (command?.id === id) {
      pending.delete(command.offset);
      acknowledged.push({ ...command, took: time - command.sent, error: value.error ?? "" });
    }
  }),
];

/** Returns the registered devices and brokers. A device is online if it has any session. */
export function inventory() {
  /** @type {Device[]} */
  const devices = [];
  const brokers = [];
  const online = new Set();
  for (const [key, value] of [...registry].sort()) {
    const [root, id = "", kind] = key.split("/");
    if (root === "broker") brokers.push({ id, state: value });
    if (kind === "info") devices.push({ id, city: decode(value).city, online: false });
    if (kind === "session") online.add(id);
  }
  for (const device of devices) device.online = online.has(device.id);
  return { devices, brokers };
}
