// SPDX-License-Identifier: Apache-2.0

// The Jobs page and the audit log's page, on a single node.

import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, test } from "node:test";
import type { Job } from "../src/api/types";
import { Browser } from "./browser";
import { Margay } from "./margay";

const markup = '<img src=x onerror="console.error(1)"><b>x</b>';
const queue = "/v1/tenants/acme/namespaces/prod/queues/mail";
const page = "queues/acme/prod/mail";
const margay = new Margay();
let ui: Browser;

const api = async (method: string, path: string, params = {}, body?: string) =>
  JSON.parse(
    String(await margay.api(method, `${path}?${new URLSearchParams(params)}`, body)) || "null",
  );
const push = (key: string, params = {}) =>
  api("POST", `${queue}/messages`, { key, ...params }, `value ${markup}`);
const receive = async (params = {}) =>
  (await api("POST", `${queue}/groups/g/receive`, { wait: "20s", ...params })).items[0];

async function fail(key: string, reason: string) {
  await push(key);
  await api("POST", `${queue}/groups/g/receipts/${(await receive()).receipt}/reject`, { reason });
}

async function keys(state: string, group = "g") {
  const { items } = await api("GET", `${queue}/groups/${group}/jobs`, { state });
  return items.map((job: Job) => job.key).sort();
}

async function expectText(card: string) {
  await ui.rows(card).getByText(markup).first().waitFor();
  assert.equal(await ui.page.locator("main :is(img, b), dialog :is(img, b)").count(), 0);
}

async function signInWith(name: string, grant: string) {
  const [action, resource = "*"] = grant.split(":");
  const spec = { name, grants: [{ actions: [action], resource }] };
  const { secret } = await api("POST", "/v1/tenants/acme/keys", {}, JSON.stringify(spec));
  await ui.signIn(secret);
  await ui.see("Your access");
}

before(async () => {
  ui = await Browser.launch();
  const node = margay.start("serve --listen 127.0.0.1:0 --http 127.0.0.1:0 --output json");
  await once(node.stdout, "data", { signal: AbortSignal.timeout(90_000) });
  await margay.run("queue create acme/prod/mail --shards 3");
  await margay.run("stream create other/prod/secrets");
  await margay.run("group create acme/prod/mail g --ack-wait 1h --max-attempts 5");
  await margay.run("group create acme/prod/mail h");
  await ui.page.goto(await margay.link());
  await ui.see("Shards serving");
});

after(() => Promise.all([ui?.close(), margay.close()]));

test("shows the jobs in flight with their workers, longest first", async () => {
  const workers = [markup, "mailer-2", "mailer-3", "mailer-4"];
  for (const [i, worker] of workers.entries()) {
    await push(`run/${i}${markup}`);
    await receive({ worker });
  }
  await ui.go(`${page}/groups`);
  await ui.rows("Consumer groups").first().getByRole("link", { name: "4" }).click();
  const rows = ui.rows("Jobs in flight");
  await rows.nth(3).waitFor();
  assert.deepEqual(await rows.locator("td:nth-child(3)").allInnerTexts(), workers);
  await ui.cell(rows.first(), "1 of 5");
  await ui.cell(rows.first(), /^(\d+m )?\d+s$/);
  await expectText("Jobs in flight");
  await ui.audit("jobs-in-flight");
  ui.expectClean();
});

test("redrives and discards exactly the selected dead letters", async () => {
  for (let i = 0; i < 27; i++) await fail(`deploy/${i}`, `No column ${markup}`);
  for (const key of ["user/1", "user/10", "user/2", "user/3"]) await fail(key, "mailbox full");
  const rows = ui.rows("Dead letters");
  await ui.page.getByRole("link", { name: "Dead 31" }).click();
  await ui.button("Next").click();
  await ui.see("Page 2");
  await ui.submit({ "Error contains": "no COLUMN <img" });
  await ui.see("Page 1");
  await expectText("Dead letters");
  await ui.cell(rows.first(), /^1 attempt · .*\d\d:\d\d:\d\d$/);
  await ui.audit("jobs-dead");

  await ui.button("Discard all matching").click();
  await ui.submit();
  await ui.see("27 dead letters of g will never be delivered");
  await ui.shoot("jobs-discard");
  await fail("late", `No column ${markup}`); // the user has not counted this one
  await ui.confirm("27 dead letters");
  assert.deepEqual(await keys("dead"), ["late", "user/1", "user/10", "user/2", "user/3"]);

  await ui.choose("Match", "Whole key");
  await ui.submit({ Key: "user/1", "Error contains": "" });
  await ui.see("mailbox full");
  await ui.button("Redrive all matching").click();
  await ui.submit();
  await ui.confirm("1 dead letter of g will be delivered again");
  await ui.see("No dead letters match");

  await ui.submit({ Key: "" });
  for (const key of ["user/2", "late"])
    await rows.filter({ hasText: key }).getByRole("checkbox").check();
  await ui.button("Redrive selected").click();
  await ui.see("2 dead letters of g will be delivered again");
  await ui.submit();
  await ui.see("2 dead letters redriven");
  assert.deepEqual(await keys("dead"), ["user/10", "user/3"]);
  ui.expectClean();
});

test("runs a delayed job now, and cancels a waiting one for this group only", async () => {
  await push("soon", { delay: "1h" });
  await push(`never${markup}`, { delay: "1h" });
  await ui.page.getByRole("link", { name: /^Delayed/ }).click();
  const press = (key: string, name: string) =>
    ui.rows("Delayed jobs").filter({ hasText: key }).getByRole("button", { name }).click();
  await expectText("Delayed jobs");
  await ui.audit("jobs-delayed");
  await press("soon", "Run now");
  await ui.submit();
  await ui.see("is due now");
  await press("never", "Cancel job");
  await ui.see("This affects 1 job of g");
  await expectText("Delayed jobs");
  await ui.submit();
  await ui.see("No delayed jobs");
  assert.deepEqual(await keys("delayed", "h"), [`never${markup}`, "soon"]);

  await ui.choose("Group", "h");
  await ui.page.getByRole("link", { name: /^Ready/ }).click();
  await ui.rows("Ready jobs").nth(24).waitFor();
  await ui.audit("jobs-ready");
  ui.expectClean();
});

test("lists the audit log newest first, and filters it", async () => {
  const rows = ui.rows("Entries");
  for (let i = 0; i < 25; i++) await margay.api("POST", `${queue}/groups/h/resume`);
  await margay.api("GET", "/v1/audit"); // this stores the pending entries, so the next is the newest
  await margay.run("stream create acme/prod/newest");
  await ui.follow("Audit log");
  await rows.getByText("streams/newest").waitFor();
  await ui.audit("audit");
  await ui.button("Next").click();
  await ui.see("Page 2");
  await rows.first().waitFor();
  assert.equal(await rows.getByText("streams/newest").count(), 0);

  await ui.choose("Action", "reschedule-message");
  await ui.submit();
  await ui.cell(rows.first(), "reschedule-message");
  await ui.choose("Action", "cancel-message");
  await ui.submit({ Since: "1h", Log: "prod/mail" });
  await ui.cell(rows.first(), "cancel-message");
  await ui.page.reload();
  await rows.getByTitle("Show details").click();
  await ui.page.locator("dialog").getByText("/logs/mail/groups/g").waitFor();
  await ui.button("Close").click();
  await ui.submit({ Actor: "nobody" });
  await ui.see("No entries match");
  await ui.page.goBack();
  await rows.first().waitFor();
  assert.equal(await ui.page.getByLabel("Actor").inputValue(), "");
  await ui.submit({ Since: "yesterday" });
  await ui.see("want an age");
  ui.expectClean();
});

test("shows the markup of audit entries as text", async (t) => {
  const fields = ["actor", "action", "resource", "result", "detail", "node"];
  const entry = { id: 1, time: new Date(), ...Object.fromEntries(fields.map((f) => [f, markup])) };
  t.after(() => ui.page.unrouteAll({ behavior: "ignoreErrors" }));
  await ui.page.route(/v1\/audit\?/, (route) => route.fulfill({ json: { items: [entry] } }));
  await ui.go("audit");
  await ui.rows("Entries").getByTitle("Show details").click();
  await expectText("Entries");
  await ui.button("Close").click();
  await ui.go("");
  await ui.see("Shards serving");
  ui.expectClean();
});

test("lists the jobs of a stream's group", async () => {
  await margay.run("group create other/prod/secrets readers");
  await margay.run("pub other/prod/secrets hello");
  await ui.go("streams/other/prod/secrets/jobs?state=ready");
  await ui.rows("Ready jobs").getByText("hello").waitFor();
  ui.expectClean();
});

test("counts the dead letters that left after they were counted", async () => {
  const base = "/v1/tenants/acme/namespaces/prod/logs/gone/groups/g/dead-letters";
  await margay.run("queue create acme/prod/gone --shards 2");
  await margay.run("group create acme/prod/gone g");
  for (let i = 0; i < 12; i++) await margay.run(`push acme/prod/gone job --key k${i}`);
  await margay.run("consume acme/prod/gone --group g --count 12 --reject bad");
  const ids: string[] = (await api("GET", base)).items.map((job: Job) => job.id);
  const gone = ids.filter((id) => id.startsWith("0/"));
  assert.ok(gone.length > 0 && gone.length < ids.length);
  await ui.go("queues/acme/prod/gone/dead-letters");
  await ui.button("Redrive all").click();
  await ui.submit();
  await ui.see("12 dead letters of g");
  await api("POST", `${base}/discard`, {}, JSON.stringify({ ids: gone }));
  await ui.submit();
  await ui.see(`${12 - gone.length} dead letters redriven; ${gone.length} had already left`);
  ui.expectClean(/status of 404/);
});

test("offers each page only to a credential with its grant", async () => {
  const link = (name: string) => ui.page.getByRole("link", { name, exact: true });
  await signInWith("manager", "manage:prod/mail");
  await ui.go(`${page}/jobs?group=g&state=dead`);
  await ui.rows("Consumer groups").first().waitFor();
  assert.equal(await link("Jobs").or(link("Audit log")).count(), 0);
  assert.equal(await ui.page.getByTitle("Show these jobs").count(), 0);
  await ui.go("audit");
  await ui.see("Your key cannot read the audit log");

  await signInWith("worker", "consume:prod/mail");
  await ui.go(`${page}/jobs?group=g&state=dead`);
  await ui.act("Discard");
  assert.equal((await keys("dead")).length, 1);

  await signInWith("admin", "admin");
  await ui.follow("Audit log");
  await ui.submit({ Actor: "worker" });
  await ui.cell(ui.rows("Entries").first(), "discard-dead-letters");
  await ui.submit({ Actor: "", Log: "secrets" });
  await ui.see("No entries match");
  ui.expectClean(/status of 401/);
});
