// SPDX-License-Identifier: Apache-2.0

// Writes docs/console.png: the overview of three brokers after 45 s of varying load.

import { setTimeout } from "node:timers/promises";
import { Browser } from "./browser";
import { Margay } from "./margay";

const ui = await Browser.launch();
const margay = new Margay();
let timer: NodeJS.Timeout | undefined;
try {
  await margay.run("cluster up");
  await margay.run("stream create orders --shards 3");
  await margay.run("cache create sessions --shards 3");
  await margay.run("queue create emails --shards 3");
  margay.start("sub orders --durable billing");
  margay.start("sub orders --durable shipping");
  const publisher = margay.start("pub orders --lines");
  timer = setInterval(() => {
    const seconds = performance.now() / 1000;
    const records = 200 + 70 * Math.sin(seconds / 5) + 30 * Math.sin(seconds / 1.7);
    publisher.stdin.write('{"status":"placed","total":42.5,"currency":"EUR"}\n'.repeat(records));
  }, 50);
  await setTimeout(45_000);
  await ui.page.setViewportSize({ width: 1360, height: 910 });
  await ui.page.goto(await margay.link());
  await ui.see(/^Published [1-9]/);
  await ui.see("default/default/orders");
  await ui.page.screenshot({ path: "../../docs/console.png" });
} finally {
  clearInterval(timer);
  await Promise.all([ui.close(), margay.close()]);
}
