// Gives a message to each client. The first argument is the verdict that it must get.
const assert = require("node:assert/strict");
const { App } = require("holdfast-mq");
const { clients } = require("./clients");

const [want, ...names] = process.argv.slice(2);

async function main() {
  for (const [id, name] of names.entries()) {
    const client = await clients[name]();
    const pay = (tx, order) => client.execute(tx, `INSERT INTO payments (order_id) VALUES (${order.id})`);
    const app = new App();
    app.handler("orders", (order, message) => client.bill(order, message, pay));
    const { verdict, error } = await app.test("orders", { id }, { id: `order-${id}` });
    assert.equal(verdict, want, `${name}: ${error}`);
    if (error) assert.match(error.message, /run holdfast migrate/);
    await client.close();
  }
}

main();
