"use strict";
// Gives its sidecar a database, and ends when the relay has published the row that waits there.

const { EventEmitter, once } = require("node:events");
const { App } = require(process.env.PACKAGE);

const app = new App({
  store: {
    url: process.env.SHOP_DATABASE,
    relay: true,
    strict: ["ORDERS"],
    optional: ["AUDIT"],
    declare: false,
    prune: "billing",
    pruneQueues: ["ORDERS/billing"],
    pruneKeep: "720h",
  },
});
const progress = new EventEmitter();

app.handler("ORDERS/billing", { body: "text" }, (text) => {
  console.log("the handler got:", text);
  progress.emit("finished");
});

async function main() {
  await Promise.all([once(progress, "finished"), app.start()]);
  await app.stop();
}

void main();
