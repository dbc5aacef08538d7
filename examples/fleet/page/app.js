// SPDX-License-Identifier: Apache-2.0

// Draws the fleet's state twice a second. Data enters the document only as text.

import { publish } from "./gateway.js";
import { acknowledged, HISTORY, inventory, pending, readings, tails } from "./state.js";

/** @import { Command, Device } from "./state.js" */

/** @type {Map<string, HTMLElement>} */
const tiles = new Map();
/** @type {Map<string, HTMLElement>} */
const cities = new Map();
let selected = "";

/** @param {string} id */
function byId(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`the page has no element #${id}`);
  return found;
}

/** @type {(tag: string, ...children: (Node | string)[]) => HTMLElement} */
const element = (tag, ...children) => {
  const created = document.createElement(tag);
  created.append(...children);
  return created;
};

/** @type {(target: HTMLElement, text: string, good: boolean) => HTMLElement} */
const badge = (target, text, good) => {
  if (target.textContent !== text) target.textContent = text; // screen readers announce each change
  target.className = good ? "badge good" : "badge";
  return target;
};

/** @param {number} ms */
const duration = (ms) => (ms < 1000 ? `${Math.max(0, ms)} ms` : `${Math.round(ms / 1000)} s`);

/** @param {Device} device */
function addTile({ id, city }) {
  let group = cities.get(city);
  if (!group) {
    group = element("div");
    group.className = "tiles";
    cities.set(city, group);
    byId("cities").append(element("h3", city), group);
  }
  const tile = group.appendChild(element("button"));
  tile.className = "tile";
  tile.onclick = () => {
    selected = id;
    byId("result").textContent = "";
    byId("name").scrollIntoView({ block: "nearest" });
    draw();
  };
  tiles.set(id, tile);
  return tile;
}

/** @param {Device[]} devices */
function drawTiles(devices) {
  const waiting = new Set([...pending.values()].map((command) => command.id));
  for (const device of devices) {
    const tile = tiles.get(device.id) ?? addTile(device);
    const celsius = readings.get(device.id)?.at(-1)?.celsius;
    tile.textContent = celsius?.toFixed(1) ?? "–";
    tile.title = `${device.id}, ${device.online ? "online" : "offline"}`;
    tile.ariaPressed = String(device.id === selected);
    tile.classList.toggle("offline", !device.online);
    tile.classList.toggle("pending", waiting.has(device.id));
    tile.style.setProperty("--warmth", `${Math.min(100, Math.max(0, (celsius ?? 5) * 10))}%`);
  }
}

/** @param {Device} device */
function drawDetail({ id, city, online }) {
  const series = readings.get(id) ?? [];
  const last = series.at(-1);
  byId("name").textContent = id;
  badge(byId("presence"), online ? "online" : "offline", online);
  byId("summary").textContent = last
    ? `${city} · ${last.celsius.toFixed(1)} °C · target ${last.target} °C · reading ${last.seq}`
    : `${city} · no recent readings`;
  for (const field of /** @type {const} */ (["celsius", "target"])) {
    const steps = series.map((reading, i) => {
      const gap = reading.time - (series[i - 1]?.time ?? 0) > 10_000;
      const x = 100 - ((Date.now() - reading.time) / HISTORY) * 100;
      return `${gap ? "M" : "L"}${x} ${100 - reading[field] * 10}h0`;
    });
    byId(`${field}-line`).setAttribute("d", steps.join(""));
  }
}

function drawRate() {
  const counts = Array.from({ length: 100 }, () => 0); // by age in whole seconds
  const lastSecond = Math.floor(Date.now() / 1000) - 1;
  for (const series of readings.values()) {
    for (const { time } of series) {
      const age = lastSecond - Math.floor(time / 1000);
      if (counts[age] !== undefined) counts[age]++;
    }
  }
  const peak = Math.max(1, ...counts);
  const points = counts.map((count, age) => `${100 - age} ${95 - (count / peak) * 90}`);
  byId("rate").textContent = String(counts[0]);
  byId("rate-line").setAttribute("d", `M${points.join("L")}`);
}

function drawCommands() {
  /** @type {(command: Command, state: string, good: boolean) => HTMLElement} */
  const row = ({ offset, id, target }, state, good) => {
    const cells = [String(offset), id, `${target} °C`, badge(element("span"), state, good)];
    return element("tr", ...cells.map((cell) => element("td", cell)));
  };
  const latest = acknowledged.slice(-3).reverse();
  const waiting = [...pending.values()].reverse();
  byId("acknowledged").textContent = String(acknowledged.length);
  byId("pending").textContent = String(pending.size);
  byId("commands").replaceChildren(
    ...latest.map((c) => row(c, c.error || `done in ${duration(c.took)}`, !c.error)),
    ...waiting.map((c) => row(c, `pending for ${duration(Date.now() - c.sent)}`, false)),
  );
}

function draw() {
  const live = tails.every((tail) => tail.live);
  const problem = tails.find((tail) => tail.problem)?.problem;
  badge(byId("connection"), problem ?? (live ? "Live" : "Disconnected, retrying"), live);
  const { devices, brokers } = inventory();
  byId("brokers").replaceChildren(
    ...brokers.map(({ id, state }) => badge(element("li"), `${id} ${state}`, state === "running")),
  );
  byId("online").textContent = `${devices.filter((d) => d.online).length}/${devices.length}`;
  selected ||= devices[0]?.id ?? "";
  const device = devices.find((d) => d.id === selected);
  if (device) drawDetail(device);
  drawTiles(devices);
  drawRate();
  drawCommands();
}

byId("form").onsubmit = async (event) => {
  event.preventDefault();
  if (!selected) return;
  const target = /** @type {HTMLInputElement} */ (byId("target")).valueAsNumber;
  const result = byId("result");
  result.textContent = "Sending…";
  try {
    const offset = await publish("commands", `device/${selected}/command`, { target });
    result.textContent = `Stored at offset ${offset}.`;
  } catch (error) {
    result.textContent = `The command may not have been stored. ${error}`;
  }
};

setInterval(draw, 500);
