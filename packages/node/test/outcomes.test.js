"use strict";
// app.test gives the outcome that a running app gives. These need the real binary, and no broker.

const assert = require("node:assert/strict");
const { once } = require("node:events");
const { test } = require("node:test");
const { App, Hold, Malformed, Park, Retry } = require("../lib");

const appThrowing = (error, settings) => new App({ broker: "none://" }).handler("q", settings, () => error && Promise.reject(error));
const answered = (status, retryAfter = "") => new Error("no", { cause: new Response(null, { status, headers: { "Retry-After": retryAfter } }) });

test("the verdict and the wait are those of production", async () => {
  const own = { backoff: ["5s", "5m"] };
  const cases = [
    [undefined, own, { attempt: 3 }, ["done", 0, ""]],
    [answered(500), own, {}, ["retry", 5, ""]],
    [new Error(), own, { attempt: 2 }, ["retry", 300, ""]],
    [new Error(), own, { attempt: 3 }, ["park", 0, "exhausted"]],
    [answered(429, "900"), own, {}, ["busy", 900, ""]],
    [answered(503, "900"), own, { attempt: 3 }, ["busy", 900, ""]],
    [new Retry("", { after: 900 }), own, {}, ["retry", 900, ""]],
    [new Malformed(), own, {}, ["malformed", 0, "malformed"]],
    [new Error(), {}, { attempt: 99 }, ["park", 0, "exhausted"]],
    [new Error(), { ...own, exhausted: "hold", hold: "1h" }, { attempt: 3 }, ["hold", 3600, ""]],
    [new Hold(), { laps: 2 }, { lap: 2 }, ["park", 0, "laps_exhausted"]],
    [new Park(), { ...own, request: true }, {}, ["retry", 5, ""]],
    [new Park(), { sensitiveKeys: ["reset.*"] }, { exchange: "mail", key: "reset.sent" }, ["discard", 0, "verdict"]],
  ];
  const results = await Promise.all(cases.map(([error, settings, fields]) => appThrowing(error, settings).test("q", 1, fields)));
  assert.deepEqual(results.map(({ verdict, wait, reason }) => [verdict, wait, reason]), cases.map((entry) => entry[3]));
});

test("onParked runs only for a parked message", async () => {
  const app = appThrowing(new RangeError("cents"), { backoff: ["1s"] });
  app.onParked(({ message, reason, error }) => app.publish(`${message.id} ${reason} ${/RangeError: cents/.test(error)}`, { queue: "support" }));
  assert.deepEqual((await app.test("q", 1, { id: "a" })).published, []);
  assert.deepEqual((await app.test("q", 1, { id: "b", attempt: 2 })).published.map(({ body }) => String(body)), ["b exhausted true"]);
});

test("a handler that fails after its timeout is retried, whatever it throws", async () => {
  const app = new App().handler("q", { timeout: "10ms" }, (_, { signal }) => once(signal, "abort").then(() => new Park()));
  assert.equal((await app.test("q", 1)).verdict, "retry");
});

test("settings that a start refuses are refused before the handler runs", async (t) => {
  const never = t.mock.fn();
  for (const [options, settings, word] of [
    [{}, { backoff: "5s,5m" }, /backoff/],
    [{}, { concurency: 4 }, /concurency/],
    [{ lisen: "x" }, {}, /lisen/],
    [{ store: { pruneKeep: "720h" } }, {}, /needs prune/],
  ]) {
    await assert.rejects(new App(options).handler("q", never).handler("other", settings, never).test("q", 1), word);
  }
  assert.equal(never.mock.callCount(), 0);
});
