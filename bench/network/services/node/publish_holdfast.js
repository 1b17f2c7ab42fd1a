const { App } = require(process.env.NODE_PACKAGE);
const { body, queue, keepPublishing } = require("./publishing");

const app = new App();
keepPublishing(() => app.publish(body, { queue }));
