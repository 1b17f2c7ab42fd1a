// The page's transport, in a web application. It answers a request, and ends.
import assert from "node:assert/strict";
import { NestFactory } from "@nestjs/core";
import { ClientRMQ, MessagePattern } from "@nestjs/microservices";
import { App } from "holdfast-mq";
import { lastValueFrom } from "rxjs";
import { newModule } from "./nestjs-support.js";

const app = new App();
const nest = await NestFactory.create(newModule([[(order) => order.cents * 2, MessagePattern("price")]]), { logger: false });
// sample: new HoldfastServer

const client = new ClientRMQ({ urls: [process.env.HOLDFAST_BROKER], queue: "orders" });
assert.equal(await lastValueFrom(client.send("price", { cents: 4 })), 8);
assert.ok((await app.health()).ready);
await client.close();
await nest.close();
