// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { after, before, test } from "node:test";
import { Browser } from "./browser";
import { Margay } from "./margay";

const prod = "/v1/tenants/acme/namespaces/prod";
const markup = '<img src=x onerror="console.error(1)">';
const margay = new Margay();
let ui: Browser;

before(async () => {
  ui = await Browser.launch();
  const node = margay.start("serve --listen 127.0.0.1:0 --http 127.0.0.1:0 --output json");
  await once(node.stdout, "data", { signal: AbortSignal.timeout(90_000) });
  await margay.run("stream create acme/prod/events");
  await margay.run("cache create acme/prod/flags");
  await margay.run("stream create other/prod/secrets");
});

after(() => Promise.all([ui?.close(), margay.close()]));

async function signInWithNewKey() {
  const key = await ui.page.locator("dialog pre").innerText();
  await ui.button("Close").click();
  await ui.button("Sign out").click();
  await ui.go("");
  await ui.submit({ "API key or token": key });
  await ui.see("Your access");
}

async function signInAsOperator() {
  await ui.page.goto(await margay.link());
  await ui.see("Shards serving");
}

test("refuses a used link and a wrong key", async () => {
  const link = await margay.link();
  await ui.page.goto(link);
  await ui.button("Sign out").click();
  await ui.page.goto(link);
  await ui.see("already used");
  await ui.submit({ "API key or token": "mgk_wrong" });
  await ui.see("The API key is not valid");
  await ui.audit("signin");
  ui.expectClean(/status of 401/);
});

test("asks before a link replaces a session", async () => {
  await signInAsOperator();
  const link = await margay.link();
  ui.confirms = false;
  await Promise.all([ui.page.waitForEvent("dialog"), ui.page.goto(link)]);
  ui.confirms = true;
  await ui.button("Sign out").click();
  await ui.page.goto(link); // still unused
  await ui.button("Sign out").click();
  ui.expectClean(/status of 401/);
});

test("manages a queue's schedules", async () => {
  await margay.run("queue create acme/prod/reports");
  await signInAsOperator();
  await ui.go("queues/acme/prod/reports/schedules");
  await ui.act("Create schedule", {
    Name: "nightly",
    "Cron expression": "0 3 * * *",
    Value: markup,
  });
  const row = ui.rows("Schedules").first();
  await ui.cell(row, markup);
  await ui.audit("schedules");

  // The dialog still shows the first value, which it must not write back.
  const nightly = `${prod}/queues/reports/schedules/nightly`;
  await ui.button("Edit").click();
  await margay.api("PUT", nightly, '{"cron":"0 3 * * *","value":"theirs","priority":4}');
  await ui.submit({ "Cron expression": "", Interval: "2h" });
  await ui.cell(row, "every 2h");
  const saved = async () => {
    const { every, value, priority } = JSON.parse(String(await margay.api("GET", nightly)));
    return [every, value, priority];
  };
  assert.deepEqual(await saved(), ["2h", "theirs", 4]);
  await ui.button("Edit").click();
  await margay.api("PATCH", nightly, '{"every":"3h"}');
  await ui.submit({ Value: "mine" });
  await ui.cell(row, "mine");
  assert.deepEqual(await saved(), ["3h", "mine", 4]);

  await ui.act("Pause");
  await ui.cell(row, "paused");
  await ui.act("Run now");
  await ui.act("Resume");
  await ui.act("Delete");
  await ui.see("No schedules");
  await margay.run("queue delete acme/prod/reports --yes");
  await ui.button("Sign out").click();
  ui.expectClean(/status of 40[14]/);
});

test("calls a worker, and finds a reply by its id", async () => {
  const queue = `${prod}/queues/sums`;
  const settle = async (action: string, body?: string) => {
    const received = await margay.api("POST", `${queue}/groups/g/receive?wait=60s`);
    const [{ receipt, value }] = JSON.parse(String(received)).items;
    await margay.api("POST", `${queue}/groups/g/receipts/${receipt}/${action}`, body);
    return value;
  };
  const find = async (id: string, text: string) => {
    await ui.submit({ Ticket: `${id}@any` });
    await ui.page.locator("dialog").getByText(text).waitFor();
    assert.equal(await ui.page.locator("dialog img").count(), 0);
  };
  await margay.run("queue create acme/prod/sums --shards 1");
  await signInAsOperator();
  await ui.go("queues/acme/prod/sums");
  await ui.button("Call").click();
  await ui.submit({ Value: "1 2", TTL: "1h" });
  await ui.see("no group would reply");
  await margay.api("POST", `${queue}/groups`, JSON.stringify({ name: "g" }));
  await ui.submit();
  assert.equal(await settle("reply", markup), "1 2");
  await ui.page.locator("dialog [role=status]").getByText("0/0@").waitFor();
  await ui.audit("call");
  await ui.button("Close").click();

  await margay.api("POST", `${queue}/messages?keep_reply=1h`, "x");
  await ui.button("Find reply").click();
  await find("0/0", markup);
  await find("0/1", "pending");
  await settle(`reject?reason=${encodeURIComponent(`bad ${markup}`)}`);
  await find("0/1", `bad ${markup}`);
  await margay.api("POST", `${queue}/messages?keep_reply=1h`, "x");
  await margay.run("consume acme/prod/sums --group g --count 1 --reply-error", `no_sum: ${markup}`);
  await find("0/2", "no_sum");
  await ui.see("The worker replied with an error");
  await find("0/9", "ticket: no outcome is kept");
  await ui.button("Close").click();
  await margay.run("queue delete acme/prod/sums --yes");
  await ui.button("Sign out").click();
  ui.expectClean(/status of 40[14]/);
});

test("marks a lag that is an upper bound", async () => {
  const group = {
    log: "acme/prod/cold",
    preset: "stream",
    name: "g",
    kind: "group",
    state: "current",
  };
  const items = [{ ...group, lag: 70, lag_is_upper_bound: true }];
  await signInAsOperator();
  await ui.page.route("**/v1/consumers?*", (route) => route.fulfill({ json: { items } }));
  await ui.go("consumers");
  await ui.rows("All consumers").getByText("≤ 70").waitFor();
  await ui.page.unroute("**/v1/consumers?*");
  await ui.button("Sign out").click();
  ui.expectClean(/status of 401/);
});

test("shows, keeps, changes and removes a group's filter", async () => {
  const groups = `${prod}/logs/parcels/groups`;
  const settings = async () => JSON.parse(String(await margay.api("GET", `${groups}/eu`))).settings;
  const keys = [markup, "two\nlines"];
  await margay.run("queue create acme/prod/parcels");
  await margay.api("POST", groups, JSON.stringify({ name: "eu", settings: { filter: { keys } } }));
  await margay.api("POST", `${prod}/queues/parcels/messages?key=us/1`, "stray");
  await signInAsOperator();
  await ui.go("queues/acme/prod/parcels/groups");
  const card = ui.page.locator('section[aria-label="Filter"]');
  const unmatched = ui.page.locator(".strip > div").filter({ hasText: "Unmatched" });
  await ui.cell(ui.rows("Consumer groups"), "filtered");
  await card.getByText(markup).waitFor();
  assert.equal(await card.locator("img").count(), 0);
  await unmatched.getByText("1", { exact: true }).waitFor();
  await ui.audit("group-filter");

  // The dialog still shows the filter without the prefix, which it must not write back.
  await ui.button("Edit").click();
  await ui.audit("edit-group-filter");
  const filter = { keys, prefixes: ["uk/"] };
  await margay.api("PUT", `${groups}/eu/settings`, JSON.stringify({ filter }));
  await ui.submit({ "Ack wait": "2m" });
  await ui.page.locator("dialog").waitFor({ state: "detached" });
  const kept = await settings();
  assert.deepEqual([kept.ack_wait, kept.filter], ["2m", filter]);

  await card.getByText("uk/").waitFor();
  await ui.button("Edit").click();
  await ui.submit({ Patterns: "eu/#\nch/+" });
  await ui.see("will skip all other messages");
  filter.prefixes = ["ie/"]; // changed during the review
  await margay.api("PUT", `${groups}/eu/settings`, JSON.stringify({ filter }));
  await ui.confirm("will skip all other messages");
  assert.deepEqual((await settings()).filter, { ...filter, patterns: ["ch/+", "eu/#"] });

  await card.getByText("eu/#").waitFor();
  await ui.button("Edit").click();
  filter.prefixes = ["ie/", "no/"];
  await margay.api("PUT", `${groups}/eu/settings`, JSON.stringify({ filter }));
  await ui.submit({ Prefixes: "ie/\nse/" });
  await ui.see("Prefixes is now");
  await ui.button("Close").click();

  await card.getByText("no/").waitFor();
  await ui.button("Edit").click();
  await ui.submit({ Keys: "", Prefixes: "", Patterns: "" });
  await ui.confirm("every message");
  await card.waitFor({ state: "detached" });
  await margay.api("POST", `${groups}/eu/seek`, '{"to":"earliest"}');
  await unmatched.waitFor({ state: "detached" });
  await ui.button("Sign out").click();
  await margay.run("queue delete acme/prod/parcels --yes");
  ui.expectClean();
});

test("creates a temporary group, and shows the messages that it does not select", async () => {
  const groups = `${prod}/logs/shop/groups`;
  const read = async (path: string) => JSON.parse(String(await margay.api("GET", path)));
  const push = (query: string) => margay.api("POST", `${prod}/queues/shop/messages?${query}`, "x");
  await margay.run("queue create acme/prod/shop");
  await signInAsOperator();
  await ui.go("queues/acme/prod/shop/groups");
  await ui.button("Create group").click();
  await ui.audit("create-group");
  await ui.submit({ Name: "eu", "Delete after": "1h", Keys: "vip", Patterns: "orders.eu.*" });
  await ui.confirm('Did you mean the prefix "orders.eu."?');
  await ui.cell(ui.rows("Consumer groups"), "temporary");

  await ui.button("Edit").click();
  await ui.submit({ "Delete after": "30m" });
  await ui.confirm("After 30m without a consumer");
  await ui.page.getByTitle("Deleted after 30m").waitFor();
  await ui.act("Edit", { "Delete after": "" });
  assert.equal((await read(`${groups}/eu`)).settings.delete_after, undefined);

  await push("key=orders.eu.1");
  await push("key=vip&delay=24h");
  await ui.follow("Settings");
  await ui.button("Edit settings").click();
  await ui.choose("Unmatched messages", "drop");
  await ui.submit();
  await ui.confirm("will be permanently deleted");
  await push("key=orders.eu.2");
  await push("key=orders.eu.3");
  await ui.follow("Overview");
  const stranded = ui.rows("Messages that no group selects").filter({ hasText: "shop" });
  await ui.cell(stranded, "1");
  await ui.cell(stranded, "2");
  await ui.page.getByRole("columnheader", { name: "Delayed" }).waitFor();
  await ui.audit("overview-unmatched");

  await ui.go("queues/acme/prod/shop/groups");
  await ui.button("Seek").click();
  await ui.choose("Move to", "The end");
  await ui.submit();
  await ui.confirm(/1 waiting message .* This cannot be undone/);
  await ui.button("Sign out").click();
  await margay.run("queue delete acme/prod/shop --yes");
  ui.expectClean(/status of 40[14]/);
});

test("sets, changes and removes a group's throttle", async () => {
  const group = `${prod}/logs/exports/groups/g`;
  const stored = async () => JSON.parse(String(await margay.api("GET", group))).settings.throttle;
  await margay.run("queue create acme/prod/exports --shards 2");
  await margay.run("group create acme/prod/exports g");
  await signInAsOperator();
  await ui.go("queues/acme/prod/exports/groups");
  await ui.button("Set throttle").click();
  await ui.audit("throttle");
  await ui.submit({ "Max running": "1" });
  await ui.see(/max_running of 1 is divided among the log's 2 shards/);
  await ui.submit({ "Max running": "4", "Rate per key": "fast" });
  await ui.see(/key_rate: rate "fast"/);
  assert.equal(await stored(), undefined);
  await ui.submit({ "Rate per key": "100 per minute" });
  await ui.page.getByText("100/1m", { exact: true }).waitFor();

  await ui.button("Change throttle").click();
  await margay.run("group update acme/prod/exports g --rate 20/s");
  await ui.submit({ "Max running": "" });
  await ui.page.getByText("20/1s", { exact: true }).waitFor();
  await ui.page.getByText("Max running", { exact: true }).waitFor({ state: "detached" });
  assert.deepEqual(await stored(), { rate: "20/1s", key_rate: "100/1m" });

  await ui.act("Remove throttle", {});
  await ui.button("Set throttle").waitFor();
  assert.equal(await stored(), undefined);
  await ui.button("Sign out").click();
  await margay.run("queue delete acme/prod/exports --yes");
  ui.expectClean(/status of 40[01]/);
});

test("marks counts that are estimates", async () => {
  await margay.run("queue create acme/prod/large");
  await margay.run("group create acme/prod/large g");
  await signInAsOperator();
  await ui.page.route("**/logs/large/groups", async (route) => {
    const { items } = await (await route.fetch()).json();
    await route.fulfill({ json: { items: [{ ...items[0], ready: 50, exact: false }] } });
  });
  await ui.go("queues/acme/prod/large/groups");
  await ui.cell(ui.rows("Consumer groups"), "≈ 50");
  await ui.page.unrouteAll({ behavior: "ignoreErrors" });
  await ui.button("Sign out").click();
  await margay.run("queue delete acme/prod/large --yes");
  ui.expectClean(/status of 401/);
});

test("lists the schedules of all queues, and names those that are missing", async () => {
  const queues = ["acme/prod/mails", "default/default/bills"];
  for (const queue of queues) {
    await margay.run(`queue create ${queue}`);
    await margay.run(`schedule create ${queue} sweep x --every 2h`);
  }
  await signInAsOperator();
  await ui.go("schedules");
  for (const [i, queue] of queues.entries()) await ui.cell(ui.rows("All schedules").nth(i), queue);
  await ui.audit("all-schedules");
  await ui.rows("All schedules").first().getByRole("link").click();
  await ui.button("Run now").waitFor();

  const listing = /namespaces\/prod\/schedules/;
  const json = { items: [], unreachable: [{ queue: "mails", error: "no leader" }] };
  await ui.page.route(listing, (route) => route.fulfill({ json }));
  await ui.go("schedules");
  await ui.see("The schedules of acme/prod/mails are missing: no leader");
  await ui.cell(ui.rows("All schedules").first(), "default/default/bills");
  await ui.page.unroute(listing);
  await ui.button("Sign out").click();
  for (const queue of queues) await margay.run(`queue delete ${queue} --yes`);
  ui.expectClean(/status of 40[14]/);
});

test("shows markup, line breaks and binary as data", async () => {
  const records = [
    {
      key: markup,
      value: `${markup}\n\nevent: end\r\u202e`,
      headers: [{ key: markup, value: markup }],
    },
    { key: "/wA=", key_encoding: "base64", value: "/v8A", encoding: "base64" },
    { key: "k".repeat(200), value: "v".repeat(500_000) },
  ];
  await margay.api(
    "POST",
    `${prod}/streams/events/records`,
    records.map((r) => JSON.stringify(r)).join("\n"),
    "application/x-ndjson",
  );
  await signInAsOperator();
  await ui.go("streams/acme/prod/events");
  await ui.see("hex fe ff 00");
  await ui.audit("tail");
  await ui.button(`${markup}\\n\\nevent: end\\r\\u202e`).click();
  await ui.see(`${markup}: ${markup}`);
  assert.equal(await ui.page.locator("main img, dialog img").count(), 0);
  await ui.go("");
  await ui.see("0 subscriptions"); // leaving the page has ended the tail
  ui.expectClean();
});

test("edits awkward keys without changing their bytes", async () => {
  await ui.go("caches/acme/prod/flags");
  for (const [key, value] of Object.entries({
    "..": Buffer.from("a\r\nb"),
    "%ff%0a%2b%26": Buffer.from([255, 0]),
  })) {
    const path = `${prod}/caches/flags/key?key=${key}`;
    await margay.api("PUT", path, value);
    await ui.act("Edit", { "Time to live": "10d" });
    await ui.see("in 10d");
    assert.deepEqual(await margay.api("GET", path), value);
    await ui.act("Delete");
    await ui.see("No keys yet");
  }
  ui.expectClean();
});

test("does not overwrite a concurrent change", async () => {
  await ui.act("Add key", { Key: "theme", Value: "first" });
  await ui.see("first");
  await ui.audit("keys");
  await ui.button("Edit").click();
  await margay.run("put acme/prod/flags theme theirs");
  await ui.submit({ Value: "mine" });
  await ui.page.locator("dialog").getByText("theirs").waitFor();
  assert.equal(await margay.run("get acme/prod/flags theme --output raw"), "theirs");
  await ui.page.keyboard.press("Escape");
  await ui.button("Edit").and(ui.page.locator(":focus")).waitFor();
  ui.expectClean();
});

test("limits a tenant's keys to their grants, until they are revoked", async () => {
  await ui.go("tenants");
  await ui.see(/^other$/);
  await ui.audit("tenants");
  await ui.follow("acme");
  await ui.act("Create key", { Name: "owner", Grants: "*:*" });
  await signInWithNewKey();
  await ui.see("acme/prod/flags");
  assert.equal(await ui.page.getByRole("link", { name: /Cluster|secrets/ }).count(), 0);
  await ui.audit("tenant-overview");

  await ui.follow("Keys and roles");
  await ui.see("*:acme");
  await ui.audit("api-keys");
  await ui.follow("Quota");
  await ui.see("Stored bytes");
  assert.equal(await ui.button("Edit quota").count(), 0); // only operators change a tenant's quota
  await ui.follow("Connections");
  await ui.page.locator(".loading").waitFor({ state: "detached" });
  await ui.follow("Keys and roles");
  await ui.follow("Namespaces");
  await ui.see(/^prod$/);
  await ui.follow("Roles");
  await ui.act("Create role", { Name: "device", Grants: "subscribe:prod/events:device/{id}/#" });
  await ui.follow("Keys");
  await ui.act("Create key", {
    Name: "d1",
    Roles: "device",
    "Expires in": "0",
  });
  await signInWithNewKey();
  await margay.run("pub acme/prod/events foreign --key device/d2/heat");
  await margay.run("pub acme/prod/events own-reading --key device/d1/heat");
  await ui.page.getByRole("link", { name: /events/ }).click();
  await ui.see("own-reading");
  assert.equal(await ui.rows("Newest records").count(), 1);
  assert.equal(await ui.button("Publish").count(), 0);
  ui.expectClean(/status of 404/);

  await margay.run("key revoke acme/d1");
  await ui.see("The session has ended");
  ui.expectClean(/status of 401/);
});

test("pages, sorts and searches 2,000 logs by keyboard, and deletes one", async () => {
  for (let i = 0; i < 2000; i += 50) {
    const specs = Array.from({ length: 50 }, (_, j) => ({
      name: `sensor-${1000 + i + j}`,
      storage: "memory",
      max_bytes: 1 << 20,
    }));
    await Promise.all(
      specs.map((spec) => margay.api("POST", `${prod}/streams`, JSON.stringify(spec))),
    );
  }
  for (let i = 0; i < 10; i++)
    await margay.api("POST", `${prod}/streams/sensor-2500/records`, randomBytes(75_000));
  await signInAsOperator();
  await ui.follow("Streams");
  await ui.see("2,002 in total");
  assert.equal(await ui.rows("All streams").count(), 25);
  await ui.audit("2000-logs");
  await ui.button("Size").press("Enter");
  await ui.rows("All streams").first().getByText("sensor-2500").waitFor();
  await ui.cell(ui.rows("All streams").first(), /^[78]\d\d kB$/);
  await ui.button("Size").and(ui.page.locator(":focus")).waitFor();
  await ui.shoot("2000-logs-by-size");
  await ui.button("Name").press("Enter");
  await ui.rows("All streams").first().getByText("events").waitFor();
  await ui.button("Next").press("Enter");
  await ui.see("sensor-1030");
  await ui.page.keyboard.type("/2999");
  await ui.page.getByRole("link", { name: /sensor-2999/ }).press("Enter");
  await ui.follow("Shards");
  await ui.rows("Shards").getByText("online").waitFor();
  await ui.follow("Settings");
  await ui.see("Dedup window");
  await ui.audit("settings");
  ui.expectClean();
  await ui.act("Delete stream", { "Type sensor-2999 to confirm": "sensor-2999" });
  await ui.see("2,001 in total");
  ui.expectClean(/status of 404/);
});

test("links to the API reference", async () => {
  await ui.follow("API reference");
  await ui.page.getByText("Create a cache POST").click();
  await ui.see("Repeating a request returns the same cache");
  if (process.env.CONSOLE_SCREENSHOTS) await ui.audit("docs"); // too large to check on every run
  ui.expectClean();
});

test("shows standbys and the read-only mode", async () => {
  const report = { lag_seconds: 2.5, shards: 3, fault: "<b>the disk is full</b>" };
  await margay.api("PUT", "/v1/standbys/site-b", JSON.stringify(report));
  await margay.run("read-only on --new-site b.example");
  await signInAsOperator();
  await ui.see("2.5 s");
  await ui.see("standby site-b has stopped: <b>the disk is full</b>");
  await ui.see("the new site is b.example");
  await ui.shoot("standbys");
  await margay.run("read-only off --yes");
  await margay.api("DELETE", "/v1/standbys/site-b");
  ui.expectClean();
});

test("tiers a stream after a warning, and shows its store", async () => {
  await margay.run("stream create archive");
  await ui.page.goto(await margay.link());
  await ui.see("Largest logs");
  await ui.go("streams/default/default/archive/settings");
  await ui.button("Edit settings").click();
  await ui.choose("Tiered", "yes");
  await ui.submit();
  await ui.confirm(/Tiering cannot be turned off.*Retention on disk becomes 1d/);
  await ui.see(/^1d$/);
  await ui.button("Edit settings").click();
  await ui.submit({ "Retention on disk": "", "Size on disk per shard": "2GB" });
  await ui.button("Save").click();
  await ui.see("Upload backlog");
  await ui.see(/^2(\.0+)? GB$/);
  const { tiered, local_max_age, local_max_bytes } = JSON.parse(
    await margay.run("stream info archive -o json"),
  );
  assert.deepEqual([tiered, local_max_age, local_max_bytes], [true, undefined, 2e9]);
  await ui.go("");
  await ui.see("Store of tiered streams");
  await ui.shoot("store");
  await margay.run("stream delete archive --yes");
  ui.expectClean();
});

test("browses forwards from a start, and helps with a group on a phone", async () => {
  for (const command of [
    "stream create recent",
    "pub recent just-now",
    "queue create chores",
    "push chores sweep",
    "push chores dust",
  ])
    await margay.run(command);
  await margay.run("consume chores --group staff --count 1 --reject", "no broom");
  await ui.page.goto(await margay.link());
  await ui.see("Largest logs");
  await ui.go("streams/default/default/recent/browse");
  await ui.see("just-now");
  const search = ui.page.waitForRequest(/from=-1h/);
  await ui.submit({ "Start at": "-1h" });
  assert.match((await search).url(), /order=oldest/);
  await ui.see("just-now");
  await ui.choose("Order", "Newest first");
  await ui.submit();
  await ui.see("No records match");

  await ui.go("queues/default/default/chores");
  const example = await ui.page.getByText(/^margay consume/).innerText();
  assert.match(await margay.run(example.replace("margay ", "")), /dust/);
  await ui.follow("Dead letters");
  await ui.page.setViewportSize({ width: 375, height: 860 });
  await ui.see("no broom");
  await ui.audit("phone-dead-letters");
  ui.expectClean();
});

test("gives one cause of an outage, and no size for the store", async () => {
  const json = {
    ...JSON.parse(await margay.run("status -o json")),
    verdict: "unhealthy",
    checks: [
      { name: "brokers", ok: false, advisory: true, reason: "b2 and b3 are down" },
      { name: "shards_open", ok: false, reason: "shards: 3 unavailable" },
    ],
    tier: { store: "file:///store", remote_bytes: 0, backlog_bytes: 0, partial: true },
  };
  await ui.page.route(/v1\/status/, (route) => route.fulfill({ json }));
  await ui.go("");
  await ui.see("b2 and b3 are down Start the brokers");
  await ui.see("Unknown while shards are not served");
  assert.equal(await ui.page.getByText("shards: 3 unavailable").isVisible(), false);
  await ui.audit("outage");
  await ui.page.unrouteAll();
  ui.expectClean();
});
