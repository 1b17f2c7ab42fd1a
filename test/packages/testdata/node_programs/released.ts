// This compiled and ran with the types of bb6f8e85, which took a setting of any name.
import { App, type AppOptions, type Message, type PublishOptions, type QueueOptions } from "holdfast-mq";

const variables: Record<string, string> = { grace: "5s" };
const options: AppOptions = { log_level: "warn", "raw-output": true, shared: "false", release: 7, output: "text", yes: true, untilIdle: 0 };
for (const [name, value] of Object.entries(variables)) options[name] = value;
new App(variables);
new App({ log_level: "warn", "log-level": "warn", raw_output: true, "until-idle": "1h", shared: process.env.SHARED });
const app = new App(options);

const queueType: string = "quorum";
const shared: QueueOptions<"text"> = { body: "text", declare: true, brake_min: 30 };
shared["brake_window"] = "1m";
const anyBody: QueueOptions = { declare: true };
const forward = (message: Message, to: PublishOptions) => message.publish(to.headers?.tenant.trim() ?? to.id?.trim(), to);

app.handler("a", { declare: true, brake_min: 30, brakeProbe: 0, laps: "3" }, (_, message) => forward(message, { queue: "b" }));
app.handler("b", { declare: true, order_by: "key", strict_order: false, queue_type: queueType, queue_arg: ["x-max-length=5"] }, () => {});
app.handler("c", { declare: true, body: "text", batch: 5, batch_wait: "5ms", sensitive_keys: ["token.*"] }, (texts) => void texts[0].trim());
app.handler("d", shared, (text) => text.trim());
app.handler("e", { ...shared, rate: 5 }, (text, message) => text.trim() + message.id);
app.handler("f", { ...shared, batch: 5 }, (texts) => void texts[0].trim());
app.handler("g", anyBody, (_, message) => message.id);

void app.start().then(() => app.stop());
