"use strict";
// The mistakes that an Inbox refuses before it sends a statement. test/packages has it on real databases.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const { App, Inbox } = require("../lib");

const handle = () => assert.fail("the handler has run");

test("mistakes when a handler is registered", () => {
  const inbox = new Inbox("billing", {});
  assert.throws(() => new App().handler("q", { inbox: "billing" }, handle), /takes an Inbox/);
  assert.throws(() => new App().handler("q", { inboxId: String }, handle), /with an inbox/);
  assert.throws(() => new App().handler("q", { inbox, batch: 5 }, handle), /cannot have batch/);
  assert.throws(() => new App().handler("q", { inbox, request: true }, handle), /cannot have request/);
  assert.throws(() => new Inbox("billing", "postgres://db/shop"), /not a URL/);
});

test("a connection or a transaction is no database", async () => {
  for (const database of [{ query: handle }, { isTransaction: true, transaction: handle }]) {
    const { verdict, error } = await new App().handler("q", { inbox: new Inbox("billing", database) }, handle).test("q", {});
    assert.equal(verdict, "retry");
    assert.match(error.message, /its own connection/);
  }
});

test("a body without its id is parked, and does not fall back on the message's", async () => {
  const app = new App().handler("q", { inbox: new Inbox("billing", {}), inboxId: (order) => order.id }, handle);
  assert.equal((await app.test("q", {})).verdict, "park");
});
