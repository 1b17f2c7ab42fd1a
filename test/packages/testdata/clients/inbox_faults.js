// Delivers one order for each argument CLIENT/FAULT/ID to a handler with an Inbox, until it is done or parked. The fault
// hits the first attempt.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const { inspect } = require("node:util");
const { App, Inbox, addToOutbox, once: recordOnce } = require("holdfast-mq");
const { clients, onMySQL } = require("./clients");
const { connectRival, faults } = require("./faults");

const ignore = () => {};
const fail = () => Promise.reject(new Error("the second half has failed"));

const lateBranches = []; // run after their handler has ended

// Each ends the transaction in the way of its client. Prisma has no method for that, and Drizzle's only throws.
async function end(tx, execute, verb) {
  if (tx.queryRunner) return tx.queryRunner[`${verb}Transaction`]();
  if (tx.escapeIdentifier) return execute(verb);
  return verb in tx ? tx[verb]() : fail();
}

// Runs the first attempt. note keeps an error for the check of its text.
async function firstAttempt(name, { tx, execute, pay, message, note }) {
  const fault = faults[name.replace(/^(caught_|queued_)(early_)?/, "")]?.[0];
  if (name === "caught_early_deadlock") return fault(execute).catch(note).then(pay);
  if (name === "queued_deadlock") return fault((sql) => (sql.endsWith("id = 2") ? Promise.all([execute(sql), pay()]) : execute(sql))).catch((error) => Promise.reject(note(error)));
  if (name === "caught_timeout") return message.signal.aborted || once(message.signal, "abort");
  if (name === "calls_once") return recordOnce(tx, "billing", message).then((isNew) => isNew && pay(), (error) => Promise.reject(note(error)));
  if (name === "forgets_await") return void execute("SELECT 1").then(() => lateBranches.push(pay), ignore);
  if (name === "late_branch") return lateBranches.push(pay), fail();
  await pay();
  if (fault) return fault(execute).catch((error) => (note(error), name.startsWith("caught_") || Promise.reject(error)));
  switch (name) {
    case "helper_commits":
      return end(tx, execute, "commit").catch(ignore).then(fail);
    case "helper_rolls_back":
      return end(tx, execute, "rollback").catch(ignore);
    case "helper_begins_again":
      return end(tx, execute, "rollback").then(pay).then(() => end(tx, execute, "commit")).catch(ignore);
    case "publishes":
      return Promise.try(() => message.publish("receipt", { queue: "mail" })).catch((error) => Promise.reject(note(error)));
    case "deletes_record":
      return execute(`DELETE FROM holdfast${onMySQL ? "_" : "."}inbox WHERE id = '${message.id}'`);
    case "sends_commit":
      return execute("COMMIT").then(fail);
    case "sends_rollback":
      return execute("ROLLBACK").then(pay);
    case "returns_error":
      return new Error("declined");
  }
}

function newApp(client, name, hits) {
  const inboxId = name === "id_from_body" ? (order) => order.id : undefined;
  const timeout = name === "caught_timeout" ? "300ms" : undefined;
  return new App().handler("orders", { inbox: new Inbox("billing", client.database), inboxId, timeout }, async (tx, order, message) => {
    const execute = async (sql) => client.execute(tx, sql);
    const pay = () => execute(`INSERT INTO payments (order_id) VALUES (${order.id})`).then(ignore);
    await addToOutbox(tx, "payments", "payments.made", order, { orderingKey: order.id });
    return message.attempt === 1 ? firstAttempt(name, { tx, execute, pay, message, note: (error) => (hits.push(error), error) }) : pay();
  });
}

async function deliver(client, argument, name, id) {
  const hits = [];
  for (let left = ["repeat", "id_from_body"].includes(name) ? 2 : 1, attempt = 1; left > 0; attempt++) {
    const app = newApp(client, attempt > 1 && name === "caught_timeout" ? "commit" : name, hits);
    const { verdict, error } = await app.test("orders", { id }, { id: `order-${id}${name === "id_from_body" ? `-${attempt}` : ""}`, attempt });
    for (const branch of lateBranches.splice(0)) await branch().catch(ignore);
    if (verdict === "park") return console.log("parked", argument);
    if (verdict === "done") left--;
    else if (attempt > 3) throw error;
  }
  const words = { publishes: /addToOutbox/, calls_once: /remove/ }[name] ?? faults[name.replace(/^(caught_|queued_)(early_)?/, "")]?.[1];
  if (words) assert.match(inspect(hits[0], { depth: 6 }), words);
}

// In a test's transaction, a failure undoes only its own call, and a duplicate is skipped.
async function deliverInTest(client, id) {
  const hits = [];
  const app = newApp(client, "error", hits);
  const results = [];
  const rollBack = new Error("the test is over");
  const outer = client.transaction(async (transaction) => {
    for (const attempt of [1, 2, 1]) results.push(await app.test("orders", { id }, { id: `order-${id}`, attempt, transaction }));
    throw rollBack;
  });
  await assert.rejects(outer, rollBack);
  assert.deepEqual(results.map(({ verdict }) => verdict), ["retry", "done", "done"], inspect(results));
  assert.deepEqual(hits, [results[0].error]);
}

async function main() {
  const rival = await connectRival();
  let open;
  for (const argument of process.argv.slice(2)) {
    console.log(argument);
    const [name, fault, id] = argument.split("/");
    if (open?.name !== name) {
      await open?.client.close();
      open = { name, client: await clients[name]() };
    }
    await (fault === "in_test" ? deliverInTest(open.client, Number(id)) : deliver(open.client, argument, fault, Number(id)));
  }
  await open.client.close();
  await rival.end();
}

main();
