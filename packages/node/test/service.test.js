"use strict";
// Middleware, types, publishing in tests, and the log. These need the binary, but no broker and no library.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const { setImmediate: nextTurn } = require("node:timers/promises");
const { App, Busy, Discard, Outage, Park, Retry, addToOutbox } = require("../lib");
const { verdictLine } = require("../lib/protocol");

const fail = (error) => () => nextTurn().then(() => Promise.reject(error));
const lineFor = async (error) => verdictLine("A", await new App().handler("q", fail(error)).test("q", 1));

test("middleware runs in order, and keeps the reply", async () => {
  const steps = [];
  const app = new App().handler("q", { request: true }, () => "reply");
  for (const name of ["outer", "inner"]) {
    app.use(async (message, next) => {
      steps.push(`${name} ${message.queue}`);
      await next();
      steps.push(name);
    });
  }
  assert.equal(String((await app.test("q", 1)).reply.body), "reply");
  assert.deepEqual(steps, ["outer q", "inner q", "inner", "outer"]);
});

test("middleware can replace a failure, but not hide it", async () => {
  for (const [middleware, verdict] of [
    [(_, next) => next().catch(fail(new Busy())), "busy"],
    [(_, next) => next().catch(() => {}), "park"],
    [(_, next) => void next(), "park"],
    [() => {}, "retry"],
    [(_, next) => next().catch(next), "retry"],
  ]) {
    assert.equal((await new App().use(middleware).handler("q", fail(new Park())).test("q", 1)).verdict, verdict, String(middleware));
  }
});

test("a call lasts as long as its handler, even if a middleware gives up", async () => {
  let ended = false;
  const app = new App().use((_, next) => Promise.race([next(), Promise.reject(new Error())]));
  const { verdict } = await app.handler("q", () => nextTurn().then(() => (ended = true))).test("q", 1);
  assert.deepEqual([verdict, ended], ["retry", true]);
});

test("each type has its handler, and an unknown one is parked", async () => {
  const app = new App().handler("q", { type: "a", concurrency: 2 }, () => {}).handler("q", { type: "b" }, fail(new Busy()));
  for (const [fields, verdict] of [[{ type: "a" }, "done"], [{ key: "b" }, "busy"], [{ type: "c", key: "a" }, "park"], [{}, "park"]]) {
    assert.equal((await app.test("q", 1, fields)).verdict, verdict);
  }
  assert.throws(() => app.handler("q", { type: "a" }, () => {}), /already/);
  assert.throws(() => app.handler("q", { type: "c", concurrency: 3 }, () => {}), /disagree on concurrency/);
  assert.throws(() => app.handler("q", { batch: 2 }, () => {}), /both batch and type/);
  assert.equal((await app.handler("q", () => {}).test("q", 1, { type: "c" })).verdict, "done");
});

test("a decoder's error means malformed", async () => {
  for (const [decoder, verdict] of [[(bytes) => bytes[0], "done"], [fail(new RangeError()), "malformed"], [fail(new Retry()), "retry"]]) {
    assert.equal((await new App().handler("q", { decoder }, (body) => assert.equal(body, 255)).test("q", Buffer.of(255))).verdict, verdict);
  }
});

test("a verdict inside an AggregateError counts", async () => {
  for (const [errors, verdict] of [
    [[new Error(), new AggregateError([new Outage()])], "outage"],
    [[new Park(), new Busy()], "busy"],
    [[new Discard(), new Error()], "retry"],
    [[new Park(), new Error()], "retry"],
    [[], "retry"],
  ]) {
    assert.equal((await lineFor(new AggregateError(errors))).verdict, verdict);
  }
});

test("an error keeps its reason, and no request or header", async () => {
  const secrets = { token: "hunter2", _header: "hunter2", headers: { message: "hunter2" }, request: { message: "hunter2" }, config: { data: "hunter2" } };
  for (const fields of [
    { parent: new Error("the reason") },
    { errors: [{ message: "the reason", value: "hunter2" }] },
    { response: { ...secrets, message: ["the reason"] } },
    { response: { ...secrets, data: { detail: [{ msg: "the reason", input: "hunter2" }] } } },
    { response: { body: '{"error":{"message":"the reason"},"echo":"hunter2"}' } },
    { cause: { ...secrets, message: "the reason" } },
  ]) {
    const text = JSON.stringify(await lineFor(Object.assign(new Error("failed"), secrets, fields)));
    assert.match(text, /the reason/);
    assert.doesNotMatch(text, /hunter2/);
  }
});

test("the binary learns the HTTP status, unless the handler has chosen a verdict", async () => {
  const cause = new Response(null, { status: 429, headers: { "Retry-After": "7" } });
  assert.deepEqual((await lineFor(new Error("no", { cause }))).http, { status: 429, retry_after: "7" });
  assert.equal((await lineFor(new Retry("no", { cause }))).http, undefined);
  assert.equal((await lineFor(Object.assign(new Error(), { status: 503 }))).http, undefined);
});

test("tests record what app.publish sends, also before a failure", async () => {
  const app = new App().handler("q", (queue) => app.publish(1, { queue: `out${queue}` }).then(fail(new Error())));
  const results = await Promise.all([app.test("q", 1), app.test("q", 2)]);
  assert.deepEqual(results.map(({ published }) => published.map(({ queue }) => queue)), [["out1"], ["out2"]]);
  const [{ id }] = await app.recording(() => app.publish(1, { queue: "out", id: "7" }));
  assert.equal(id, "7");
  await assert.rejects(app.publish(1, { queue: "out", timeout: 5000 }), /seconds/);
  await assert.rejects(app.publish(1, { queue: "out", delay: 5 }), /addToOutbox/);
});

test("a flood of failures is bounded, and hides no other failure", async (t) => {
  const now = t.mock.method(performance, "now", () => 0);
  const logged = [];
  let error = new RangeError();
  const app = new App({ logger: { error: (text) => logged.push(text) } }).handler("q", () => {}).afterMessage(() => Promise.reject(error));
  for (let i = 0; i < 100; i++) await app.test("q", 1);
  assert.equal(logged.length, 1);
  error = new TypeError();
  for (let i = 0; i < 100; i++) await app.test("q", 1);
  assert.match(logged[1], /99 earlier failures.*TypeError\n {4}at /);
  now.mock.mockImplementation(() => 60_000);
  await app.test("q", 1);
  assert.equal(logged.length, 3);
});

test("the outbox refuses an ORM's client outside a transaction", async () => {
  for (const client of [{ $queryRawUnsafe: assert.fail, $connect() {} }, { _: { session: { prepareQuery: assert.fail } } }]) {
    await assert.rejects(addToOutbox(client, "shop", "key", 1), /commits each statement/);
  }
});
