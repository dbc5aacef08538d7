// SPDX-License-Identifier: Apache-2.0

// Share groups, groups with several topics, and what a key for some topics sees of a group.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { after, afterEach, before, test } from "node:test";
import type { KafkaGroup } from "../src/api/types";
import { Browser } from "./browser";
import { Margay } from "./margay";

const base = "/v1/tenants/default/namespaces/default";
const margay = new Margay();
let ui: Browser;
let kafka: string;

const openGroup = (name: string) =>
  ui.go(`consumers/kafka/default/default?group=${encodeURIComponent(name)}`);
const stat = (label: string, value: string) =>
  ui.page.locator(".stat", { hasText: label }).getByText(value, { exact: true }).waitFor();
const buttons = () => ui.page.locator(".page-header button").allInnerTexts();
const produce = (topic: string, input: string) =>
  execFileSync("kcat", ["-b", kafka, "-P", "-t", topic], { input, timeout: 90_000 });

async function commit(group: string, log: string) {
  const body = JSON.stringify({ to: "earliest", log, create: true });
  await margay.api("POST", `${base}/kafka-groups/${group}/reset`, body);
}

before(async () => {
  ui = await Browser.launch();
  const processes = await margay.run("cluster up --kafka-dev --kafka-port 0");
  kafka = /Kafka at (\S+)/.exec(processes)?.[1] ?? assert.fail(processes);
  for (const topic of ["orders", "refunds"]) await margay.run(`stream create ${topic}`);
  produce("orders", "a\nb\nc\n");
  produce("refunds", "d\ne\n");
  await ui.page.goto(await margay.link());
  await ui.see("Shards serving");
});

afterEach(() => ui.expectClean(/status of 40[49]/));

after(() => Promise.all([ui?.close(), margay.close()]));

test("shows a share group, and leads to its dead letters", async (t) => {
  const [name, program] = ["Mail Senders", join(margay.home, "share")];
  execFileSync("go", ["build", "-o", program, "testdata/share.go"], { cwd: import.meta.dirname });
  await margay.run("queue create mail --shards 2");
  for (const value of ["good", "bad"]) await margay.run(`push mail ${value}`);
  const member = spawn(program, [kafka, name, "mail"], { stdio: ["pipe", "ignore", "inherit"] });
  t.after(() => member.kill("SIGKILL"));

  await ui.go("queues/default/default/mail/groups");
  await ui.rows("Consumers").getByText("sharer").first().waitFor();
  await ui.follow("Kafka share group");
  await ui.see("Share group in default/default");
  await ui.cell(ui.rows("Members"), "sharer");
  await stat("Lag", "0");
  // A member owns no partitions, and the group has no offsets to reset.
  const headings = ui.page.locator('section[aria-label="Members"] th');
  assert.deepEqual(await headings.allInnerTexts(), ["Member", "Client", "Host"]);
  assert.deepEqual(await buttons(), ["Delete group"]);
  await ui.audit("share-group");

  member.stdin.end();
  await once(member, "exit");
  await ui.see("No consumer is connected");
  await margay.run("push mail later");
  await stat("Lag", "1");
  await ui.rows("Offsets").getByRole("link").first().click();
  await ui.follow("Dead letters");
  await ui.cell(ui.rows("Dead letters"), "bad");

  await ui.follow("Groups");
  await ui.act("Delete");
  await openGroup(name);
  await ui.act("Delete group");
  await openGroup(name);
  await ui.see("Group not found");
});

test("shows a group with several topics, and resets one or all", async (t) => {
  const lags = async () =>
    ((await margay.read(`${base}/kafka-groups/ledger`)) as KafkaGroup).offsets.map((o) => o.lag);
  const options = ["auto.offset.reset=earliest", "auto.commit.interval.ms=100", "client.id=booker"];
  const member = spawn(
    "kcat",
    ["-b", kafka, ...options.flatMap((o) => ["-X", o]), "-G", "ledger", "orders", "refunds"],
    { stdio: "ignore" },
  );
  t.after(() => member.kill("SIGKILL"));
  await ui.go("connections?filter=booker");
  await ui.cell(ui.rows("Open connections"), "kafka booker");
  await ui.go("consumers?kind=kafka");
  await ui.rows("All consumers").filter({ hasText: "refunds" }).getByText("ledger").click();
  await ui.cell(ui.rows("Members"), "2");
  await ui.cell(
    ui
      .rows("Offsets")
      .filter({ hasText: "orders" })
      .filter({ hasText: /3\s*3\s*0/ }),
    "orders",
  );
  await ui.cell(
    ui
      .rows("Offsets")
      .filter({ hasText: "refunds" })
      .filter({ hasText: /2\s*2\s*0/ }),
    "refunds",
  );
  await ui.choose("History of topic", "refunds");
  await ui.audit("several-topics");
  member.kill();
  await ui.see("No consumer is connected");

  await ui.button("Reset offsets").click();
  await ui.choose("Topic", "refunds");
  await ui.submit();
  await ui.confirm("will read 2 records again");
  assert.deepEqual(await lags(), [0, 2]);
  produce("orders", "f\n");
  await ui.button("Reset offsets").click();
  await ui.choose("Move to", "The end");
  await ui.submit();
  await ui.confirm("will skip 3 unread records");
  assert.deepEqual(await lags(), [0, 0]);
});

test("shows a key only its own topics' groups, and the commands that it may run", async () => {
  await commit("foreign", "refunds");
  await commit("own", "orders");
  for (const log of ["orders", "refunds"]) await commit("both", log);

  await ui.signIn(await margay.key("reader", "subscribe:default/orders"));
  await openGroup("foreign");
  await ui.see("Group not found");
  await openGroup("own");
  await ui.see("No consumer is connected");
  assert.deepEqual(await buttons(), []);

  await ui.signIn(await margay.key("manager", "manage:default/orders"));
  await openGroup("both");
  await ui.see("Your key cannot see the members");
  assert.deepEqual(await buttons(), ["Reset offsets"]);
  await ui.button("Reset offsets").click();
  const topics = ui.page.getByLabel("Topic", { exact: true }).getByRole("option");
  assert.deepEqual(await topics.allInnerTexts(), ["orders"]);
});
