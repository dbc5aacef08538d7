// SPDX-License-Identifier: Apache-2.0

// A page shows what it will save, what it cannot load, and what lasts. Each test has logs of its own,
// on a single node.

import assert from "node:assert/strict";
import { after, afterEach, before, type TestContext, test } from "node:test";
import type { Locator } from "playwright-core";
import type { AuditEntry } from "../src/api/types";
import { Browser } from "./browser";
import { Margay } from "./margay";

const base = "/v1/tenants/default/namespaces/default";
const margay = new Margay();
let ui: Browser;

const dialog = () => ui.page.locator("dialog");
const closed = () => dialog().waitFor({ state: "detached" });
const ttl = () => ui.page.getByLabel("Time to live");
const open = (log: string, tab = "") => ui.go(`logs/default/default/${log}/${tab}`);
const entryOf = async (cache: string) =>
  (await margay.read(`${base}/caches/${cache}/keys`)).items[0];

/** Waits until the audit log's page lists an action, and returns all of its entries. */
async function audited(action: string): Promise<AuditEntry[]> {
  await ui.go(`audit?action=${action}`);
  await ui.cell(ui.rows("Entries"), action);
  return (await margay.read(`/v1/audit?action=${action}`)).items;
}

async function useWidth(t: TestContext, width: number) {
  const desktop = ui.page.viewportSize() ?? assert.fail("no viewport");
  t.after(() => ui.page.setViewportSize(desktop));
  await ui.page.setViewportSize({ width, height: desktop.height });
}

/** Waits until neither the element nor any of its ancestors cuts off a part of it. */
async function seeWhole(element: Locator) {
  const isWhole = (e: Element) => {
    const own = e.getBoundingClientRect();
    for (let outer = e.parentElement; outer; outer = outer.parentElement) {
      const clips = getComputedStyle(outer).overflowX !== "visible";
      if (clips && own.right > outer.getBoundingClientRect().right + 1) return false;
    }
    return own.width > 0 && e.scrollWidth <= Math.ceil(own.width);
  };
  await ui.page.waitForFunction(isWhole, await element.elementHandle());
}

async function useKey(t: TestContext, name: string, ...grants: string[]) {
  t.after(async () => {
    await ui.page.goto(await margay.link());
    await ui.see("Shards serving");
  });
  await ui.signIn(await margay.key(name, ...grants));
}

before(async () => {
  ui = await Browser.launch();
  await margay.serve("serve --listen 127.0.0.1:0 --http 127.0.0.1:0 --output json");
  await ui.page.goto(await margay.link());
  await ui.see("Shards serving");
});

afterEach(() => ui.expectClean(/status of 40[1349]/));

after(() => Promise.all([ui?.close(), margay.close()]));

test("shows the expiry that a key got while it was edited, and saves that", async () => {
  await margay.run("cache create leases");
  await margay.run("put leases k same --ttl 1h");
  await open("leases");
  await ui.button("Edit").click();
  await margay.run("put leases k same");
  await ui.submit({ Value: "mine" });
  await dialog().locator("dd").getByText("never expires").waitFor();
  assert.equal(await ttl().getAttribute("placeholder"), "Unchanged: never expires");
  await ui.submit();
  await closed();
  const { value, expires } = await entryOf("leases");
  assert.deepEqual([value, expires], ["mine", undefined]);
});

test("asks for a time to live if a key has gone while it was edited", async () => {
  await margay.run("cache create tickets");
  await margay.run("put tickets k old --ttl 1h");
  await open("tickets");
  await ui.button("Edit").click();
  await margay.run("put tickets k old --ttl 1ms");
  await ui.see("No keys yet");
  await ui.submit({ Value: "mine" });
  await ui.see("The key has expired or was deleted");
  await ui.submit();
  await ui.see("enter a time to live, or none");
  assert.equal(await entryOf("tickets"), undefined);
  await ui.submit({ "Time to live": "none" });
  await closed();
  assert.equal((await entryOf("tickets")).value, "mine");
});

test("keeps a group's name and actions in view at every width", async (t) => {
  await margay.run("queue create wide");
  await margay.run("group create wide invoicing --prefix a/ --delete-after 1h");
  await margay.run("group pause wide invoicing");
  await open("wide", "groups");
  const row = ui.rows("Consumer groups");
  await useWidth(t, 1360);
  for (const width of [1360, 1100, 1024, 820, 375]) {
    await ui.page.setViewportSize({ width, height: 860 });
    await seeWhole(row.getByText("invoicing"));
    await seeWhole(row.getByRole("button", { name: "Delete" }));
    await ui.shoot(`groups-${width}`);
  }
});

test("keeps an actor and the expiry of both kinds of key on a phone", async (t) => {
  await margay.run("cache create pins");
  await margay.run("put pins k v --ttl 5h");
  await margay.key("a-key-with-a-long-name", "read:default/pins");
  await useWidth(t, 375);
  await open("pins");
  await seeWhole(ui.rows("Keys").getByText("in 5h"));
  await ui.shoot("keys-phone");
  await ui.go("tenants/default/keys");
  await seeWhole(ui.rows("Keys").filter({ hasText: "a-key-with" }).getByText("in 365d"));
  await seeWhole(ui.button("Revoke"));
  await ui.shoot("api-keys-phone");
  await ui.go("audit");
  await seeWhole(ui.rows("Entries").first().getByText("default/local"));
  await ui.shoot("audit-phone");
});

test("warns of a schedule that no group selects, and shows its run", async () => {
  const warning = "its name, which no group's filter selects";
  await margay.run("queue create reports");
  await margay.run("group create reports g --key other");
  await open("reports", "schedules");
  await ui.act("Create schedule", { Name: "nightly", Interval: "24h" });
  await ui.rows("Schedules").getByText(warning).waitFor();
  await ui.button("Run now").click();
  await dialog().getByText(warning).waitFor();
  await ui.submit();
  await ui
    .rows("Schedules")
    .getByText(/You ran it .*message 0\/\d+/)
    .waitFor();
  await ui.go("schedules");
  await ui.rows("All schedules").getByText(warning).waitFor();
  await margay.run("group create reports all");
  const nightly = await margay.read(`${base}/queues/reports/schedules/nightly?warnings=true`);
  assert.equal(nightly.warning, undefined);
});

test("records the deletion of a key without the key, and says what is not recorded", async () => {
  await margay.run("cache create people");
  await margay.run("put people ada@example.com old");
  await open("people");
  await ui.button("Delete").click();
  await margay.run("put people ada@example.com new");
  await ui.submit();
  await ui.see("the key has changed since you opened this dialog");
  await ui.button("Close").click();
  await ui.page.reload();
  await ui.act("Delete");
  await ui.see("No keys yet");
  await ui.go("audit?action=delete-cache-key");
  await ui.cell(ui.rows("Entries"), "ok");
  const entries = await audited("delete-cache-key");
  assert.deepEqual(
    entries.map((e) => [e.actor, e.resource, e.detail, e.result]),
    ["conflict", "ok"].map((r) => [
      "default/local",
      `${base}/logs/people/keys/delete`,
      undefined,
      r,
    ]),
  );
  await ui.see("Ordinary writes are not recorded");
});

test("records a redrive in several shards as one entry with its count", async () => {
  await margay.run("queue create mail --shards 3");
  await margay.run("group create mail g");
  for (let i = 0; i < 6; i++) await margay.fail(`${base}/queues/mail`, 2, "SMTP 550");
  const { items } = await margay.read(`${base}/logs/mail/groups/g/dead-letters`);
  const ids = items.map((x: { id: string }) => x.id).filter((id: string) => id.startsWith("0/"));
  assert.ok(ids.length > 0 && ids.length < 12);
  await open("mail", "dead-letters");
  await ui.button("Redrive all").click();
  await ui.submit();
  await ui.see("12 dead letters of g");
  await margay.api(
    "POST",
    `${base}/logs/mail/groups/g/dead-letters/discard`,
    JSON.stringify({ ids }),
  );
  await ui.submit();
  await closed();
  const entries = await audited("redrive-dead-letters");
  assert.deepEqual(
    entries.map((e) => [e.result, e.detail, e.repeats]),
    [["ok", `count=${12 - ids.length}`, undefined]],
  );
});

test("keeps the session if a link has been used", async () => {
  const link = await margay.link();
  await ui.page.goto("about:blank");
  await ui.page.goto(link);
  await ui.see("Shards serving");
  await ui.page.goto(link);
  await ui.see("already used");
  await ui.see("You are still signed in as local");
  await ui.button("Dismiss").click();
  await ui.follow("Streams");
  await ui.button("Create stream").waitFor();
});

test("finds a connection by the name of its worker", async () => {
  await margay.run("queue create scans");
  for (const name of ["scanner-east", "scanner-west"])
    margay.start(`work scans --group g --name ${name} -- true`);
  await ui.go("connections");
  const rows = ui.rows("Open connections");
  await seeWhole(rows.getByText("scanner-east"));
  await seeWhole(rows.getByText("scanner-west"));
  await ui.shoot("connections");
  await ui.page.getByLabel("Filter connections").fill("scanner-west");
  await rows.getByText("scanner-east").waitFor({ state: "detached" });
  await rows.getByText("scanner-west").waitFor();
});

test("finds pasted text that has a trailing space", async () => {
  await margay.run("queue create pasted");
  await margay.run("group create pasted g");
  await margay.fail(`${base}/queues/pasted`, 1, "no template");
  await open("pasted", "dead-letters?error=no+template+");
  await ui.rows("Dead letters").waitFor();
  await open("pasted", "browse?text=job+");
  await ui.rows("Stored records").waitFor();
});

test("keeps the case of a name at the start of an error", async () => {
  await margay.run("queue create billing");
  await ui.go("streams");
  await ui.button("Create stream").click();
  await ui.submit({ Name: "billing" });
  assert.match(await dialog().getByRole("alert").innerText(), /default\/default\/billing/);
  await ui.button("Close").click();
});

test("offers to delete only the subscriptions that the key may delete", async (t) => {
  await margay.run("stream create clicks");
  await margay.run("pub clicks one");
  for (const name of ["reader", "somebody"])
    await margay.run(`sub clicks --durable ${name} --from earliest --count 1`);
  await useKey(t, "reader", "subscribe:default/clicks");
  await open("clicks", "activity");
  const rows = ui.rows("Durable subscriptions");
  await rows.filter({ hasText: "reader" }).getByRole("button").waitFor();
  assert.equal(await rows.filter({ hasText: "somebody" }).getByRole("button").count(), 0);
});

test("adds shards to a queue, and names the groups that lose by it", async () => {
  await margay.run("queue create growing");
  await margay.run("group create growing ordered --order key");
  await margay.run("group create growing single --max-running 1");
  await margay.run("push growing job --key k");
  await open("growing", "settings");
  await ui.button("Edit settings").click();
  await ui.submit({ Shards: "3" });
  await ui.see("In ordered, a key's new messages can run before its unsettled ones");
  await ui.see("In single, the backlog stays in its shard");
  await ui.see("In single, 3 messages can run at once");
  await ui.confirm("Keys move to other shards");
  await ui.see("3 (created with 1)");
});

test("leads from the overview to a full queue and its remedy", async () => {
  await margay.run("queue create brimming --max-bytes 1MiB");
  await margay.run("group create brimming g");
  const job = JSON.stringify({ value: "x".repeat(200_000) });
  await assert.rejects(async () => {
    for (let i = 0; i < 50; i++) await margay.api("POST", `${base}/queues/brimming/messages`, job);
  }, /storage_full/);
  await ui.go("");
  await ui.page.getByRole("status").getByRole("link", { name: "default/default/brimming" }).click();
  await ui.see(/^Queue full in shard 0: .*max.bytes/);
  await ui.audit("queue-full");
  await ui.go("queues");
  await ui.cell(ui.rows("All queues").filter({ hasText: "brimming" }), "queue full");
});

test("shows the records that a trim has taken from a subscription", async () => {
  await margay.run("stream create trimmed");
  for (let i = 0; i < 4; i++) await margay.run("pub trimmed x");
  await margay.run("sub trimmed --durable away --from earliest --count 1");
  await margay.api("POST", `${base}/streams/trimmed/trim?before=latest`);
  await ui.go("consumers");
  await ui.cell(ui.rows("All consumers").filter({ hasText: "away" }), "up to 3 lost");
  await ui.follow("away");
  await ui.cell(ui.rows("Durable subscriptions"), "up to 3 lost");
  await ui.see(/^Records lost.*cursor-skip-lost/);
});
