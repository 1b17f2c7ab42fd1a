// Parks each message of "gone", with a hook that waits for the file $RELEASE. "batches" discards one message.
const { existsSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { App, Discard, Park } = require("holdfast-mq");

const app = new App();
app.handler("gone", { body: "text", declare: true, concurrency: 2 }, () => new Park("the endpoint is gone"));
app.handler("batches", { body: "text", declare: true, batch: 9, batchWait: "1s" }, (orders) => {
  console.log(`batch of ${orders.length}`);
  if (orders.includes("spam")) throw new Discard();
  for (const order of orders) console.log(`saved ${order}.`);
});
app.onParked(async ({ message }) => {
  while (!existsSync(process.env.RELEASE)) await sleep(20);
  console.log(`gave up ${message.id}.`);
});
app.onStop(() => console.log("the stop hook ran"));
app.run();
