// Delivers one order for each argument CLIENT/FAULT/ID, until it is done. The fault hits the first attempt, just before the commit.
const assert = require("node:assert/strict");
const { inspect } = require("node:util");
const { App } = require("holdfast-mq");
const { clients, connect, onMySQL } = require("./clients");

const lock = (row) => `UPDATE locks SET n = n + 1 WHERE id = ${row}`;
const others = onMySQL
  ? "SELECT id FROM information_schema.processlist WHERE db = database() AND user = substring_index(user(), '@', 1) AND id <> connection_id()"
  : "SELECT pid AS id FROM pg_stat_activity WHERE datname = current_database() AND application_name <> 'judge' AND backend_type = 'client backend' AND pid <> pg_backend_pid()";
let rival;

async function ask(sql) {
  const answer = await rival.query(sql);
  return answer.rows ?? answer[0];
}

// The client loses: on MySQL because its rival has written more, and on PostgreSQL because its timer is shorter.
async function deadlock(execute) {
  await execute(lock(1));
  await rival.query(onMySQL ? "BEGIN" : "BEGIN; SET LOCAL deadlock_timeout = '1min'");
  await rival.query("UPDATE locks SET n = n + 1 WHERE id >= 100");
  await rival.query(lock(2));
  const ended = rival.query(lock(1)).then(() => rival.query("ROLLBACK"));
  if (!onMySQL) await execute("SELECT await_rival()");
  return execute(lock(2)).finally(() => ended);
}

async function kill(execute) {
  for (const { id } of await ask(others)) await rival.query(onMySQL ? `KILL ${id}` : `SELECT pg_terminate_backend(${id})`).catch(() => {}); // it may have left
  while ((await ask(others)).length > 0);
  await execute("SELECT 1");
}

async function lockTimeout(execute) {
  await rival.query("BEGIN");
  await rival.query(lock(1));
  return execute("SELECT id FROM locks WHERE id = 1 FOR UPDATE NOWAIT").finally(() => rival.query("ROLLBACK"));
}

const faults = {
  error: [(execute) => execute("INSERT INTO locks VALUES (1, 0)"), /duplicate|unique/i],
  lock_timeout: [lockTimeout, /lock wait timeout|NOWAIT is set|could not obtain lock/i],
  deadlock: [deadlock, /deadlock|write ?conflict/i],
  kill: [kill, /connection|closed|socket|EPIPE|ECONNRESET/i],
};

async function deliver(client, name, id) {
  const [fault, words] = faults[name.replace("caught_", "")] ?? [];
  let hit;
  async function pay(tx, order) {
    const execute = async (sql) => client.execute(tx, sql);
    await execute(`INSERT INTO payments (order_id) VALUES (${order.id})`);
    if (!fault || hit) return;
    hit = await fault(execute).then(() => "no error", (error) => error);
    if (!name.startsWith("caught_")) throw hit;
  }
  const app = new App();
  app.handler("orders", (order, message) => client.bill(order, message, pay));
  for (let left = name === "repeat" ? 2 : 1, attempt = 1; left > 0; attempt++) {
    const { verdict, error } = await app.test("orders", { id }, { id: `order-${id}` });
    if (verdict === "done") left--;
    else if (!hit || attempt > 5) throw error;
  }
  if (fault) assert.match(inspect(hit, { depth: 6 }), words);
}

async function connectRival() {
  return (rival = await connect());
}

async function main() {
  await connectRival();
  let open;
  for (const argument of process.argv.slice(2)) {
    console.log(argument);
    const [name, fault, id] = argument.split("/");
    if (open?.name !== name) {
      await open?.client.close();
      open = { name, client: await clients[name]() };
    }
    await deliver(open.client, fault, Number(id));
  }
  await open.client.close();
  await rival.end();
}

if (require.main === module) main();

module.exports = { connectRival, faults };
