"use strict";
// Nothing counts as done or as confirmed unless it is, and no two messages share an id. These need no library.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { mkdtempSync, readFileSync, rmSync, writeFileSync } = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { test } = require("node:test");
const { setImmediate: nextTurn } = require("node:timers/promises");
const { runInNewContext } = require("node:vm");
const mq = require("../lib");

const fail = (error) => () => nextTurn().then(() => Promise.reject(error));
const call = (queue, bodies, attempt = 1) => ({ queue, messages: bodies.map((body, i) => ({ id: `${queue} ${i}`, message_id: `m${i}`, body: btoa(body), attempt })) });
const heard = (field) => readFileSync(process.env.HEARD, "utf8").trim().split("\n").map((text) => JSON.parse(text)).filter((line) => field in line);

function newApp(t, logged = []) {
  const folder = mkdtempSync(join(tmpdir(), "holdfast"));
  Object.assign(process.env, { HOLDFAST_BINARY: join(folder, "holdfast"), HEARD: join(folder, "heard"), SAY: "[]" });
  writeFileSync(process.env.HOLDFAST_BINARY, `#!/bin/sh\nexec "${process.execPath}" "${join(__dirname, "scripted-binary.js")}"\n`, { mode: 0o700 });
  const app = new mq.App({ logger: { error: (text) => logged.push(text) } });
  t.after(() => app.stop().finally(() => rmSync(folder, { recursive: true })));
  return app;
}

/** Resolves to the verdicts' lines, in the order of the messages. */
async function consume(app, ...lines) {
  process.env.SAY = JSON.stringify(lines);
  await app.start();
  await app.stop();
  const answers = heard("verdict");
  return lines.flatMap((line) => line.messages ?? []).map(({ id }) => answers.find((line) => line.id === id));
}

const verdicts = async (app, ...lines) => (await consume(app, ...lines)).map((line) => line?.verdict);

test("only a confirm is a success", async (t) => {
  const app = newApp(t);
  for (const [queue, outcomeUnknown] of [["refused", false], ["unknown", true], ["dies", true], ["quits", true]]) {
    await assert.rejects(app.publish("x", { queue, id: "7" }), { name: "PublishError", outcomeUnknown, messageId: "7" });
  }
  process.env.HOLDFAST_BINARY += "-missing";
  await assert.rejects(app.publish("x", { queue: "confirmed" }), { outcomeUnknown: false });
});

test("equal messages are sent with ids and answers of their own, also after a test", async (t) => {
  const app = newApp(t);
  await app.recording(() => app.publish("x", { queue: "confirmed" }));
  await assert.rejects(app.recording(fail(new Error())));
  const ids = await Promise.all(Array.from({ length: 40 }, (_, i) => app.publish("x", { queue: "confirmed", id: i % 2 ? "" : undefined })));
  assert.deepEqual(heard("send").map(({ message }) => [message.message_id, message.mandatory]), ids.map((id) => [id, true]));
  assert.equal(new Set(ids).size, 40);
  const results = await Promise.allSettled(["overtaken", "confirmed"].map((queue) => app.publish("x", { queue })));
  assert.deepEqual(results.map(({ status }) => status), ["rejected", "fulfilled"]);
});

test("the binary gets all that a handler publishes, and later the message refuses", async (t) => {
  const messages = [];
  const app = newApp(t).onParked(({ message }) => messages.push(message));
  app.handler("q", { request: true }, (_, message) => {
    messages.push(message);
    message.publish("a", { queue: "out" });
    message.publish("a", { queue: "out" });
    message.publish("b", { exchange: "shop", key: "k", id: "own", type: "t", orderingKey: "o", correlationId: "c", headers: { h: "v" } });
    return message.id;
  });
  app.handler("value", (_, message) => [message.publish("a", { queue: "out" })]);
  app.handler("nothing", (_, message) => message.publish("a", { queue: "out" }));
  const [line, ...others] = await consume(app, { parked: { message: {} } }, call("q", ["1"]), call("value", ["1"]), call("nothing", ["1"]));
  const usual = { content_type: "text/plain", mandatory: true };
  const a = { ...usual, queue: "out", body: btoa("a") };
  const b = { ...usual, exchange: "shop", key: "k", message_id: "own", type: "t", ordering_key: "o", correlation_id: "c", headers: { h: "v" }, body: btoa("b") };
  assert.deepEqual([line, ...others].map(({ publish }) => publish), [[a, a, b], [a], [a]]);
  assert.equal(line.reply, btoa("m0"));
  assert.equal(messages.length, 2);
  for (const message of messages) assert.throws(() => message.publish("late", { queue: "out" }), /has ended/);
});

test("each failure reaches the binary, also at a later attempt and after a timeout", async (t) => {
  const cases = [
    ...["Retry", "Busy", "Outage", "Hold", "Park", "Malformed"].flatMap((name) => [
      [fail(new mq[name]()), name.toLowerCase()],
      [fail(new AggregateError([new mq.Discard(), new mq[name]()])), name.toLowerCase()],
    ]),
    ...[new Error(), undefined, null, 0, ""].map((error) => [fail(error), "retry"]),
    [() => new Error(), "retry"],
    [() => runInNewContext("new Error()"), "retry"],
    [function* () {}, "retry"],
    [async function* () {}, "retry"],
    [() => {}, "done"],
  ].flatMap((entry) => [entry, entry]);
  const app = newApp(t);
  cases.forEach(([handle], i) => app.handler(`q${i}`, handle));
  app.handler("slow", async (_, { signal }) => {
    if (!signal.aborted) await once(signal, "abort");
    signal.throwIfAborted();
  });
  const got = await verdicts(app, ...cases.map((_, i) => call(`q${i}`, ["1"], 1 + (i % 2))), call("slow", ["1"]), { cancel: "slow 0" });
  assert.deepEqual(got, [...cases.map(([, verdict]) => verdict), "retry"]);
});

test("each message of a batch has its own verdict and publications", async (t) => {
  const app = newApp(t);
  app.handler("mixed", { batch: 9 }, (bodies, messages) => bodies.map((body, i) => (body === 2 ? new mq.Park() : messages[i].publish(body, { queue: "out" }))));
  app.handler("failing", { batch: 9 }, fail(new Error()));
  app.handler("returning", { batch: 9 }, () => new Error());
  const lines = await consume(app, call("mixed", ["{", "1", "2", "3"]), call("failing", ["1", "2"]), call("returning", ["1"]));
  assert.deepEqual(lines.map((line) => line?.verdict), ["malformed", "done", "park", "done", "retry", "retry", "retry"]);
  assert.deepEqual([lines[1], lines[3]].map(({ publish }) => atob(publish[0].body)), ["1", "3"]);
});

test("a commit that fails in middleware undoes the success", async (t) => {
  for (const commit of [fail(new Error()), () => new Error()]) {
    const app = newApp(t).use((_, next) => next()).use((_, next) => next().then(commit));
    assert.deepEqual(await verdicts(app.handler("q", () => {}), call("q", ["1"])), ["retry"]);
  }
});

test("middleware sees an error that a handler returns, and so commits nothing", async (t) => {
  let committed = false;
  const app = newApp(t).use((_, next) => next().then(() => (committed = true)));
  await consume(app.handler("q", () => new Error()), call("q", ["1"]));
  assert.equal(committed, false);
});

test("the inbox refuses an id that another message could share", async () => {
  for (const id of [2 ** 53, NaN, { id: {} }, { id: [1] }, "\ud800"]) await assert.rejects(mq.once({ query: async () => [{ result: true }] }, "billing", id), TypeError);
});

test("the clean-up follows a health check, also one that fails", async (t) => {
  const calls = [];
  const app = newApp(t).afterMessage(() => calls.push("clean-up"));
  app.healthCheck(() => {
    calls.push("check");
    throw new Error("gone away");
  });
  await consume(app, { check: "1" });
  assert.deepEqual(calls, ["check", "clean-up"]);
  assert.deepEqual(heard("checked"), [{ checked: "1", error: "gone away" }]);
});

test("the log gets an error as the binary has masked it, and nothing that the binary shows", async (t) => {
  const logged = [];
  const error = new Error("no route to //bob:hunter2@db");
  const app = newApp(t, logged).handler("q", fail(error)).handler("park", fail(new mq.Park("negative"))).onStop(fail(error));
  await consume(app, call("q", ["1"]), call("park", ["1"]));
  assert.deepEqual(logged.map((text) => /xxxxx@db\n {4}at |Park: negative$/.test(text)), [true, true, true]);
  assert.doesNotMatch(logged.join(), /hunter2/);

  process.env.TERMINAL = "";
  t.after(() => delete process.env.TERMINAL);
  await consume(app.handler("shown", fail(error)), call("shown", ["1"]));
  assert.equal(logged.length, 3);
});

test("without a binary to mask it, an error's text is left out of the log", async (t) => {
  const logged = [];
  const app = newApp(t, logged).onStop(fail(new RangeError("hunter2")));
  process.env.HOLDFAST_BINARY += "-missing";
  await app.recording(() => app.start().then(() => app.stop()));
  assert.match(logged[0], /has failed: RangeError\n/);
});

test("a stop waits for each onParked, and each failure names its message", async (t) => {
  const logged = [];
  const app = newApp(t, logged).onParked(fail(new RangeError("//bob:hunter2@db")));
  await consume(app, ...["a", "b"].map((id) => ({ parked: { queue: "q", message: { message_id: id } } })));
  assert.match(logged[0], /onParked has failed for message "a" of q: RangeError: \/\/bob:xxxxx@db/);
  assert.equal(logged[1], 'holdfast: a hook of onParked has failed for message "b" of q: RangeError');
});

test("a failed onParked gets three tries, also in a stop, and the other hooks run once", async (t) => {
  const logged = [];
  const calls = { 0: 0, 2: 0, 9: 0, other: 0 }; // a message's id says how often the hook fails for it
  const app = newApp(t, logged).onParked(({ message }) => {
    if (++calls[message.id] <= Number(message.id)) throw new RangeError("down");
  });
  app.onParked(() => calls.other++);
  await consume(app, ...["0", "2", "9"].map((id) => ({ parked: { queue: "q", message: { message_id: id } } })));
  assert.deepEqual(calls, { 0: 1, 2: 3, 9: 3, other: 3 });
  assert.equal(logged.length, 1);
  assert.match(logged[0], /onParked has failed for message "9"/);
});

test("one Discard drops only one message", async (t) => {
  const app = newApp(t);
  for (const queue of ["thrown", "alone"]) app.handler(queue, { batch: 9 }, fail(new mq.Discard("secret")));
  app.handler("returned", { batch: 9 }, () => [new mq.Discard(), new mq.Discard(), undefined]);
  const lines = await consume(app, call("thrown", ["1", "2"]), call("alone", ["1"]), call("returned", ["1", "2", "3"]));
  assert.deepEqual(lines.map((line) => line.verdict), ["park", "park", "discard", "discard", "discard", "done"]);
  assert.doesNotMatch(JSON.stringify(lines.slice(0, 2)), /secret/);
});

test("after a timeout, a handler's own error is kept", async (t) => {
  const app = newApp(t);
  const wait = (signal) => once(process, "never", { signal });
  app.handler("own", (_, { signal }) => wait(signal).catch(fail(new Error("the bank is slow"))));
  app.handler("plain", (_, { signal }) => wait(signal));
  const lines = await consume(app, call("own", ["1"]), call("plain", ["1"]), { cancel: "own 0" }, { cancel: "plain 0" });
  assert.deepEqual(lines.map((line) => [line.own_error, line.exception.message]), [[true, "the bank is slow"], [undefined, "the handler is out of time"]]);
});

test("a recording app runs its hooks, and no binary", async (t) => {
  const calls = [];
  const app = newApp(t).handler("q", () => {}).onStart(() => calls.push("start")).onStop(() => calls.push("stop"));
  process.env.HOLDFAST_BINARY += "-missing";
  await app.recording(async () => {
    await app.start();
    assert.deepEqual(await app.health(), { live: true, ready: true, reason: "" });
    await app.stop();
  });
  assert.deepEqual(calls, ["start", "stop"]);
  assert.deepEqual(await app.health(), { live: true, ready: false, reason: "the app is not running" });
});
