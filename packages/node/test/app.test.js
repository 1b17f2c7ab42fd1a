"use strict";
// These need the binary, but no broker and no library. test/packages has the rest.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const mq = require("../lib");
const { Handler } = require("../lib/handler");
const { ReceivedMessage } = require("../lib/message");
const { verdictLine } = require("../lib/protocol");

const appWith = (handle, options = {}) => new mq.App().handler("q", options, handle);

function throwing(error) {
  return appWith((_, message) => {
    message.publish("never", { queue: "out" });
    throw error;
  }).test("q", {});
}

async function runBatch(handle, ...bodies) {
  const messages = bodies.map((body) => new ReceivedMessage({ body: btoa(body) }, new AbortController()));
  return (await new Handler({}, handle, { batch: 9 }, []).run(messages)).map((result) => result.verdict);
}

test("errors are verdicts, and cancel what was published", async () => {
  for (const name of ["Retry", "Busy", "Outage", "Hold", "Park", "Malformed", "Discard"]) {
    const { verdict, published } = await throwing(new mq[name]("why"));
    assert.deepEqual([verdict, published], [name.toLowerCase(), []]);
  }
  const unprintable = Object.defineProperty(new Error(), "message", { get: assert.fail });
  for (const error of [new TypeError(), "text", undefined, 1n, unprintable]) {
    assert.match(JSON.stringify(verdictLine("A", await throwing(error))), /"verdict":"retry"/);
  }
});

test("an error becomes data, without its properties", async function sendMail() {
  const error = new mq.Busy("slow down", { after: 60, group: "mail", cause: Object.assign(new RangeError("x"), { token: "hunter2" }) });
  error.cause.cause = error;
  const line = verdictLine("A", await throwing(error));
  assert.deepEqual([line.after, line.group, line.exception.cause.type, line.exception.frames[0].file], [60, "mail", "RangeError", __filename]);
  assert.match(line.exception.frames[0].function, /sendMail/);
  assert.doesNotMatch(JSON.stringify(line), /hunter2/);
});

test("the format decides what is malformed", async () => {
  const schema = (validate) => ({ "~standard": { validate } });
  for (const [body, content, verdict] of [
    ["bytes", Buffer.of(255), "done"],
    ["text", Buffer.of(255), "malformed"],
    [undefined, "{", "malformed"],
    [schema(async () => ({ issues: [{ message: "no", path: [{ key: "id" }] }] })), {}, "malformed"],
    [schema(assert.fail), {}, "retry"],
  ]) {
    assert.equal((await appWith(() => {}, { body }).test("q", content)).verdict, verdict);
  }
});

test("work that has not run is no success", async () => {
  assert.equal((await appWith(() => ({ subscribe() {}, pipe() {} })).test("q", 1)).verdict, "retry");
});

test("a handler publishes and replies only while it runs", async () => {
  let seen;
  const handle = (body, message) => {
    seen = message;
    message.publish(body, { exchange: "shop", orderingKey: 7 });
    return [message.attempt];
  };
  const line = verdictLine("A", await appWith(handle, { request: true }).test("q", { a: 1 }, { attempt: 3 }));
  assert.deepEqual([atob(line.publish[0].body), line.publish[0].ordering_key, atob(line.reply)], ['{"a":1}', "7", "[3]"]);
  assert.throws(() => seen.publish(1, { queue: "late" }), /has ended/);
});

test("an event may have no subscriber", async () => {
  const handle = (body, message) => {
    message.publish(body, { exchange: "shop" });
    message.publish(body, { exchange: "shop", mandatory: false });
  };
  const line = verdictLine("A", await appWith(handle).test("q", {}));
  assert.deepEqual(line.publish.map((entry) => entry.mandatory), [true, false]);
});

test("the inbox parks a message without an id", async () => {
  const { verdict } = await appWith((_, message) => mq.once({ query: assert.fail }, "billing", message)).test("q", {}, { id: "" });
  assert.equal(verdict, "park");
});

test("a batch has a verdict for each message", async () => {
  assert.deepEqual(await runBatch(() => [null, new mq.Park(), Promise.reject(new mq.Hold())], "1", "{", "2", "3"), ["done", "malformed", "park", "hold"]);
  assert.deepEqual(await runBatch(() => Promise.allSettled([1, Promise.reject("no")]), "1", "2"), ["done", "retry"]);
  assert.deepEqual(await runBatch(() => [null], "1", "2"), ["retry", "retry"]);
});

test("a cleanup that fails is logged, and changes no verdict", async (t) => {
  const logged = t.mock.method(console, "error", () => {});
  assert.equal((await appWith(() => {}).afterMessage(assert.fail).afterMessage(() => assert.fail()).test("q", 1)).verdict, "done");
  assert.equal(logged.mock.callCount(), 2);
});

test("mistakes show early", async () => {
  assert.throws(() => appWith(() => {}, { body: "xml" }), /Standard Schema/);
  assert.throws(() => appWith(() => {}).handler("q", () => {}), /already/);
  await assert.rejects(appWith(() => {}).onStart(() => assert.fail("no database")).start(), /no database/);
  await assert.rejects(mq.once({ idleCount: 0 }, "billing", "1"), /pool/);
  await assert.rejects(mq.once({ query: async () => [[true]] }, "billing", "1"), /rows as objects/);
  const mysqlWithoutRows = { escapeId: String, query: async () => [{ fieldCount: 0, affectedRows: 0 }] };
  await assert.rejects(mq.once(mysqlWithoutRows, "billing", "1"), /rows as objects/);
});

test("import finds every name", async () => {
  const imported = await import("holdfast-mq");
  for (const name of Object.keys(mq)) assert.equal(imported[name], mq[name]);
});
