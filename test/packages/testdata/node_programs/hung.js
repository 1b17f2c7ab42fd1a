// Its handler never ends, and so its stop hook does not either.
const { App } = require("holdfast-mq");

const never = () => new Promise(() => {});
new App({ log: "json" }).handler("a", { body: "text", timeout: "1s" }, never).onStop(never).run();
