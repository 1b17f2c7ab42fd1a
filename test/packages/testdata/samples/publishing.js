// Publishes to the page's first handler, and from a handler.
/* eslint-disable no-undef, no-unused-vars */
const assert = require("node:assert/strict");
const { App } = require("holdfast-mq");

const app = new App();
// sample: message.publish({ order

async function main() {
  const handled = new Promise((resolve) => app.afterMessage(resolve));
  await app.start();
  const order = { id: 2 };
  // sample: const id = await app.publish(
  assert.ok(id);
  await handled;
  await app.stop();

  const reader = new App();
  const invoice = new Promise((resolve) => reader.handler("mail/invoices", { declare: true }, resolve));
  await reader.start();
  assert.ok([1, 2].includes((await invoice).order));
  await reader.stop();
}

main();
