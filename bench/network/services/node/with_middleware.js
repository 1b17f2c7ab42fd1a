const { App } = require(process.env.NODE_PACKAGE);
const { atOnce, handle } = require("./work");

new App().use((_, next) => next()).handler(process.env.QUEUE, { concurrency: atOnce }, handle).run();
