// Consumes one order with Sequelize, whose hook fails after the commit.
const { App, Inbox } = require("holdfast-mq");
const { clients } = require("./clients");

const { database, execute } = clients.sequelize();
const settings = { body: "text", declare: true, backoff: ["100ms"], inbox: new Inbox("billing", database) };

new App()
  .handler("orders", settings, async (tx, number) => {
    await execute(tx, `INSERT INTO payments (order_id) VALUES (${number})`);
    tx.afterCommit(() => Promise.reject(new Error("the mail server is down")));
  })
  .run();
