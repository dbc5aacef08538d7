// SPDX-License-Identifier: Apache-2.0

// An action does what the page shows. Each test has logs of its own, on a single node.

import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";
import { Browser } from "./browser";
import { Margay } from "./margay";

const base = "/v1/tenants/default/namespaces/default";
const margay = new Margay();
let ui: Browser;

const dialog = () => ui.page.locator("dialog");
const closed = () => dialog().waitFor({ state: "detached" });
const field = (label: string) => ui.page.getByLabel(label, { exact: true });
const group = (queue: string, name = "g") => margay.read(`${base}/logs/${queue}/groups/${name}`);
const open = (queue: string, tab: string) => ui.go(`queues/default/default/${queue}/${tab}`);

async function createQueue(name: string, ...groupFlags: string[]) {
  await margay.run(`queue create ${name}`);
  await margay.run(`group create ${name} g`, ...groupFlags);
  return `${base}/queues/${name}`;
}

before(async () => {
  ui = await Browser.launch();
  await margay.serve("serve --listen 127.0.0.1:0 --http 127.0.0.1:0 --output json");
  await ui.page.goto(await margay.link());
  await ui.see("Shards serving");
});

afterEach(() => ui.expectClean(/status of 4(04|09|22)/));

after(() => Promise.all([ui?.close(), margay.close()]));

test("applies a filter that is typed, but not yet shown", async () => {
  const queue = await createQueue("typed");
  await margay.fail(queue, 2, "SMTP 550");
  await margay.fail(queue, 3, "no template");
  await open("typed", "dead-letters");
  await ui.rows("Dead letters").nth(4).waitFor();
  await field("Error contains").fill("SMTP");
  await ui.page.getByRole("button", { name: /^Discard all/ }).click();
  await ui.submit();
  await ui.confirm("will never be delivered");
  assert.equal((await group("typed")).dead, 3);
  await ui.see("No dead letters match");
});

for (const [verb, done, ready] of [
  ["Redrive", "redriven", 100_000],
  ["Discard", "discarded", 0],
] as const) {
  test(`has 100,000 dead letters of one shard ${done} in one action`, async () => {
    const queue = await createQueue(done, "--max-dead-letters", "100000", "--ack-wait", "1h");
    await margay.fail(queue, 100_000, "bad deploy");
    await ui.page.reload(); // removes the previous test's toast
    await open(done, "dead-letters?error=deploy");
    await ui.button(`${verb} all matching`).click();
    await ui.submit();
    await ui.button(`${verb} 100,000`).click();
    const outcome = ui.page.locator(".toast, dialog [role=alert]");
    assert.equal(await outcome.innerText(), `100,000 dead letters ${done}`);
    const counts = await group(done);
    assert.deepEqual([counts.dead, counts.ready + counts.delayed], [0, ready]);
  });
}

test("keeps a key's expiry, whatever the browser's clock says", async (t) => {
  const expiry = async () =>
    Date.parse((await margay.read(`${base}/caches/leases/keys`)).items[0].expires);
  await margay.run("cache create leases");
  await margay.run("put leases k old --ttl 1h");
  const before = await expiry();
  await ui.page.clock.setSystemTime(Date.now() + 2 * 3600_000);
  t.after(() => ui.page.clock.setSystemTime(Date.now()));
  await ui.go("caches/default/default/leases");
  await ui.button("Edit").click();
  const sent = Date.now();
  await ui.submit({ Value: "new" });
  await closed();
  const [took, moved] = [Date.now() - sent, (await expiry()) - before];
  assert.ok(moved >= -1 && moved <= took, `the expiry moved by ${moved} ms`);
  assert.equal(await margay.run("get leases k --output raw"), "new");
});

interface Editor {
  name: string;
  setUp: string[];
  page: string;
  button: string;
  label: string;
  /** The command that changes the field to theirs while the editor is open. */
  change: string;
  theirs: string;
  mine: string;
  /** The warning of the review, if the editor has one. */
  review?: string;
  stored(): Promise<unknown>;
}

const editors: Editor[] = [
  {
    name: "a throttle's limit",
    setUp: ["queue create limits", "group create limits g --max-running 2"],
    page: "queues/default/default/limits/groups",
    button: "Change throttle",
    label: "Max running",
    change: "group update limits g --max-running 77",
    theirs: "77",
    mine: "5",
    stored: async () => (await group("limits")).settings.throttle.max_running,
  },
  {
    name: "a group's setting",
    setUp: ["queue create waits", "group create waits g"],
    page: "queues/default/default/waits/groups",
    button: "Edit",
    label: "Ack wait",
    change: "group update waits g --ack-wait 7m",
    theirs: "7m",
    mine: "2m",
    stored: async () => (await group("waits")).settings.ack_wait,
  },
  {
    name: "a schedule's value",
    setUp: ["queue create ticks", "schedule create ticks s first --every 2h"],
    page: "queues/default/default/ticks/schedules",
    button: "Edit",
    label: "Value",
    change: "schedule update ticks s theirs",
    theirs: "theirs",
    mine: "mine",
    stored: async () => (await margay.read(`${base}/queues/ticks/schedules/s`)).value,
  },
  {
    name: "a key's value",
    setUp: ["cache create flags", "put flags k first"],
    page: "caches/default/default/flags",
    button: "Edit",
    label: "Value",
    change: "put flags k theirs",
    theirs: "theirs",
    mine: "mine",
    stored: () => margay.run("get flags k --output raw"),
  },
  {
    name: "a stream's retention",
    setUp: ["stream create kept --max-age 1d"],
    page: "streams/default/default/kept/settings",
    button: "Edit settings",
    label: "Retention",
    change: "stream update kept --max-age 30d",
    theirs: "30d",
    mine: "7d",
    review: "Records older than 7d will be permanently deleted",
    stored: async () => (await margay.read(`${base}/streams/kept`)).max_age,
  },
];

for (const e of editors) {
  test(`shows a concurrent change of ${e.name}, and keeps the user's text`, async () => {
    for (const command of e.setUp) await margay.run(command);
    await ui.go(e.page);
    await ui.button(e.button).click();
    await margay.run(e.change);
    await ui.submit({ [e.label]: e.mine });
    await dialog().locator("dd").getByText(e.theirs, { exact: true }).waitFor();
    assert.equal(String(await e.stored()), e.theirs);
    assert.equal(await dialog().getByLabel(e.label, { exact: true }).inputValue(), e.mine);
    if (e === editors[0]) await ui.audit("conflict");
    await ui.submit();
    await (e.review ? ui.confirm(e.review) : closed());
    assert.equal(String(await e.stored()), e.mine);
  });
}

for (const [kind, page, fields] of [
  ["stream", "streams", {}],
  ["group", "queues/default/default/twice-group/groups", {}],
  ["schedule", "queues/default/default/twice-schedule/schedules", { Interval: "2h" }],
  ["tenant", "tenants", {}],
  ["role", "tenants/default/roles", { Grants: "publish:default/x" }],
] as const) {
  test(`does not claim to create a ${kind} that exists`, async () => {
    await margay.run(`queue create twice-${kind}`);
    await ui.go(page);
    await ui.act(`Create ${kind}`, { Name: "twice", ...fields });
    await ui.go(page);
    await ui.button(`Create ${kind}`).click();
    await ui.submit({ Name: "twice", ...fields });
    await dialog().getByText(`${kind} twice already exists`).waitFor();
  });
}

test("stays with the group that was created or chosen", async () => {
  await createQueue("chosen");
  await open("chosen", "groups");
  await ui.act("Create group", { Name: "second" });
  await ui.rows("Consumer groups").nth(1).waitFor();
  await ui.act("Set throttle", { "Max running": "3" });
  assert.equal((await group("chosen")).settings.throttle, undefined);
  assert.equal((await group("chosen", "second")).settings.throttle.max_running, 3);
});

test("keeps the chosen group in other tabs", async () => {
  await createQueue("tabs");
  await margay.run("group create tabs second");
  await open("tabs", "groups");
  await ui.choose("Group", "second");
  await ui.follow("Dead letters");
  await ui.see("No dead letters");
  assert.equal(await field("Group").inputValue(), "second");
});

test("warns that a Kafka reset skips the records of a partition without a commit", async () => {
  await margay.run("stream create topic --shards 2");
  const lines = Array.from({ length: 500 }, () => JSON.stringify({ key: "k", value: "v" }));
  await margay.api(
    "POST",
    `${base}/streams/topic/records`,
    lines.join("\n"),
    "application/x-ndjson",
  );
  const { shard } = (await margay.read(`${base}/streams/topic/search`)).items[0];
  const commit = { log: "topic", shard: 1 - shard, to: "latest", create: true };
  await margay.api("POST", `${base}/kafka-groups/k/reset`, JSON.stringify(commit));
  await ui.go("consumers/kafka/default/default?group=k");
  await ui.button("Reset offsets").click();
  await ui.choose("Move to", "The end");
  await ui.submit();
  await ui.see("will skip 500 unread records");
  await margay.run("pub topic late");
  await ui.confirm("will skip 500 unread records");
  await closed();
  assert.equal((await margay.read(`${base}/kafka-groups/k`)).lag, 1);
});

test("a seek to the end spares the messages that arrive after the review", async () => {
  await createQueue("growing");
  await margay.run("push growing counted");
  await open("growing", "groups");
  await ui.button("Seek").click();
  await ui.choose("Move to", "The end");
  await ui.submit();
  await ui.see("1 waiting message will count as settled");
  await margay.run("push growing late");
  await ui.confirm("1 waiting message will count as settled");
  await closed();
  assert.equal((await group("growing")).ready, 1);
});

test("finds a dead letter by the reason that the table shows", async () => {
  const queue = await createQueue("reasons", "--dead-letter-expired");
  await margay.fail(queue, 1, "bad address");
  await margay.run("push reasons stale --ttl 1ms");
  await margay.api("POST", `${queue}/groups/g/receive?wait=1s`);
  await open("reasons", "dead-letters");
  const shown = (row: number) => ui.rows("Dead letters").nth(row).getByTitle("expired").waitFor();
  await shown(1);
  await ui.submit({ "Error contains": "expired" });
  await shown(0);
  assert.equal(await ui.rows("Dead letters").count(), 1);
});

test("finds a record by the time that the table shows, in either order", async () => {
  await margay.run("stream create times");
  for (const value of ["first", "second", "third"]) await margay.run("pub times", value);
  const rows = ui.rows("Stored records");
  await ui.go("streams/default/default/times/browse");
  const time = await rows.nth(1).locator("td").first().innerText();
  for (const [order, next] of [
    ["Oldest first", "third"],
    ["Newest first", "first"],
  ] as const) {
    await ui.choose("Order", order);
    await ui.submit({ "Start at": time });
    await rows.nth(1).getByText(next).waitFor();
    assert.deepEqual(await rows.locator("button").allInnerTexts(), ["second", next]);
  }
});

test("reports an invalid field once, by its label", async () => {
  await createQueue("delays");
  await open("delays", "groups");
  await ui.button("Push").click();
  await ui.submit({ Delay: "soon" });
  assert.match(
    await dialog().getByRole("alert").innerText(),
    /^Error: Delay: duration "soon"[^\n]*$/,
  );
});

test("says that a job has started since it was listed", async () => {
  const queue = await createQueue("started");
  await margay.run("push started job");
  await open("started", "jobs?state=ready");
  await ui.button("Cancel job").click();
  await margay.api("POST", `${queue}/groups/g/receive`);
  await ui.submit();
  const text = await dialog().getByRole("alert").innerText();
  assert.equal(text, "Error: job 0/0 is unchanged: a worker has it now");
});

test("says that a queue's groups and schedules are deleted with it", async () => {
  await createQueue("doomed");
  await open("doomed", "settings");
  await ui.button("Delete queue").click();
  await dialog().getByText("its groups, dead letters and schedules").waitFor();
  await ui.page.keyboard.press("Escape");
});

test("warns before revoking the key of the session, and no other", async () => {
  await margay.run("key create bystander --grant metrics");
  await ui.go("tenants/default");
  for (const [name, warnings] of [
    ["local", 1],
    ["bystander", 0],
  ] as const) {
    await ui.rows("Keys").filter({ hasText: name }).getByRole("button").click();
    await dialog().getByText("Its tokens stop working").waitFor();
    assert.equal(await dialog().getByText("You are signed in with this key").count(), warnings);
    await ui.page.keyboard.press("Escape");
    await closed();
  }
});

test("says which jobs still run after a filter is narrowed", async () => {
  const queue = await createQueue("narrowed");
  await margay.run("push narrowed before --key a");
  await margay.run("push narrowed moved --key b --delay 1h");
  await margay.run("push narrowed after --key a");
  await open("narrowed", "jobs?state=delayed");
  await ui.act("Run now");
  await open("narrowed", "groups");
  await ui.button("Edit").click();
  await ui.submit({ Prefixes: "b" });
  await ui.confirm("Jobs before it still run");
  const values: string[] = [];
  while (values.length < 2) {
    const { items } = JSON.parse(
      String(await margay.api("POST", `${queue}/groups/g/receive?max=9`)),
    );
    values.push(...items.map(({ value }: { value: string }) => value));
  }
  assert.deepEqual(values.sort(), ["before", "moved"]);
  await ui.button("Seek").click();
  await ui.submit();
  await ui.confirm("delivered if they match the group's filter");
});

test("names the dead letters that a trim deletes", async () => {
  await margay.fail(await createQueue("trimmed"), 2, "bad deploy");
  await open("trimmed", "settings");
  await ui.button("Trim").click();
  await ui.choose("Delete the records before", "The end");
  await ui.submit();
  await ui.confirm("dead letters");
  assert.equal((await group("trimmed")).dead, 0);
});

test("refuses a position in the future before the review", async () => {
  await createQueue("early");
  await open("early", "groups");
  await ui.button("Seek").click();
  await ui.choose("Move to", "A time");
  await ui.submit({ Time: new Date(Date.now() + 3600_000).toISOString() });
  const outcome = dialog().locator("[role=alert], [role=status]");
  assert.match(await outcome.innerText(), /is in the future.*"The end"/);
  await ui.page.keyboard.press("Escape");
});

test("warns that a lower limit of keys refuses new ones", async () => {
  await margay.run("cache create crowded");
  await ui.go("caches/default/default/crowded/settings");
  await ui.button("Edit settings").click();
  await ui.submit({ "Keys per shard": "5" });
  await ui.confirm("A shard that has 5 keys or more will refuse new keys");
});

test("keeps a review's labels apart from their values on a phone", async (t) => {
  const wide = ui.page.viewportSize() ?? assert.fail("the page has no viewport");
  t.after(() => ui.page.setViewportSize(wide));
  await ui.page.setViewportSize({ width: 375, height: 740 });
  await margay.run("stream create labelled");
  await ui.go("streams/default/default/labelled/settings");
  await ui.button("Edit settings").click();
  await ui.choose("Acknowledgement", "leader");
  await ui.submit();
  const label = dialog().locator("dt").getByText("Acknowledgement", { exact: true });
  assert.equal(await label.evaluate((dt) => dt.scrollWidth - dt.clientWidth), 0);
  await ui.page.keyboard.press("Escape");
});
