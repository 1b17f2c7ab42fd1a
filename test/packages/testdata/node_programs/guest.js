// Owns its shutdown as a web server does, and still publishes during it.
const { once } = require("node:events");
const { App } = require("holdfast-mq");

const app = new App().handler("a", { body: "text" }, (body) => process.emit("handled", body));
process.once("SIGTERM", async () => {
  await Promise.all([once(process, "handled"), app.publish("the last request", { queue: "a" })]);
  await app.stop();
  console.log("the shutdown has finished");
});
app.start().then(() => console.log("serving"));
