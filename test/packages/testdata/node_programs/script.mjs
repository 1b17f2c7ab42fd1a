// Publishes, and never stops its app. It does not even await the second message.
import { App } from "holdfast-mq";

const app = new App();
await app.publish("first", { queue: "out", declare: true });
app.publish("second", { queue: "out" });
