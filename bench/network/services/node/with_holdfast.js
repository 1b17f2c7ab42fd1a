const { App } = require(process.env.NODE_PACKAGE);
const { atOnce, handle } = require("./work");

new App().handler(process.env.QUEUE, { concurrency: atOnce }, handle).run();
