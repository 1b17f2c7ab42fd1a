"use strict";
// Uses each kind of line of the protocol, and writes what its handlers got to calls.txt. A body names its first verdict.

const { EventEmitter, once } = require("node:events");
const { writeFileSync } = require("node:fs");
const { setTimeout: pause } = require("node:timers/promises");
const { App, Busy, Discard, Hold, Malformed, Outage, Park, Retry } = require(process.env.PACKAGE);

const expectedCalls = 17;

const app = new App({ grace: "1m", release: "1.43.0", logger: { error: noteLoggedURL } });
const calls = [];
const progress = new EventEmitter();
const verdicts = new Map([
  ["retry", new Retry("not yet", { after: 1 })],
  ["busy", new Busy("too many requests", { after: 1 })],
  ["outage", new Outage("the database is down")],
  ["hold", new Hold("the bank is down at https://shop:hunter2@bank.example")],
  ["park", new Park("the card was declined", { group: "declined cards", cause: new Error("its cause") })],
  ["malformed", new Malformed("it has no amount")],
  ["discard", new Discard("a test order")],
]);

function note(...words) {
  calls.push(words.join(" "));
  if (calls.length === expectedCalls) progress.emit("finished");
}

function noteLoggedURL(text) {
  const [url] = text.match(/https:\S+@bank\.example/) ?? [];
  if (url) note("log:", url);
}

app.handler("ORDERS/billing", { body: "text", concurrency: 1, ladder: ["1s"], hold: "2s", rate: 100 }, (name, message) => {
  if (name === "done") {
    const { id, queue, exchange, key, type, correlationId, replyTo, contentType, contentEncoding, appId, timestamp, headers } = message;
    note("done:", id, queue, exchange, key, type, correlationId, replyTo, contentType, contentEncoding, appId, timestamp, headers.tenant);
    message.publish({ n: 1 }, { exchange: "MAIL", key: "mail.receipt", id: "r1", type: "receipt", orderingKey: 7, correlationId: "c1", headers: { tenant: "acme" } });
    return;
  }
  note(`${name}: attempt ${message.attempt}, lap ${message.lap}`);
  const verdict = verdicts.get(name);
  verdicts.delete(name);
  if (verdict) throw verdict;
});

app.handler("MAIL/sender", { declare: true, bind: ["MAIL=mail.>"], batch: 5, ladder: ["1s"], timeout: "2s" }, async ([body], [message]) => {
  if (!calls.includes("mail: cancelled")) {
    if (!message.signal.aborted) await once(message.signal, "abort");
    note("mail: cancelled");
    throw message.signal.reason;
  }
  note("mail:", body.n, message.id, message.key, message.type, message.orderingKey, message.correlationId, message.headers.tenant);
});

app.use(async (message, next) => {
  if (message.type === "refund") note("middleware:", message.id);
  await next();
});

app.healthCheck(() => true);

const refunds = { type: "refund", decoder: (bytes) => bytes.toString().toUpperCase(), declare: true, bind: ["REFUNDS=refunds.>"], backoff: ["1s"] };
app.handler("REFUNDS/payer", refunds, (text) => note("refund:", text));

async function startAndPublish() {
  await app.start();
  while (!(await app.health()).ready) await pause(100);
  await app.publish("sent", { exchange: "REFUNDS", key: "refunds.new", id: "f1", type: "refund" });
}

async function main() {
  await Promise.all([once(progress, "finished"), startAndPublish()]);
  await app.stop();
  writeFileSync("calls.txt", `${calls.sort().join("\n")}\n`);
}

void main();
