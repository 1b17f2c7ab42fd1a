"use strict";
// Uses each kind of reply of the protocol, through NestJS's own client.

require("reflect-metadata");
const assert = require("node:assert/strict");
const { Controller, Module } = require("@nestjs/common");
const { NestFactory } = require("@nestjs/core");
const { ClientRMQ, Ctx, MessagePattern, RpcException } = require("@nestjs/microservices");
const { interval, lastValueFrom, take, toArray } = require("rxjs");

const { App } = require(process.env.PACKAGE);
const { HoldfastServer } = require(`${process.env.PACKAGE}/lib/nestjs`);

class Prices {
  price(item) {
    return { item, cents: 100 };
  }

  stream() {
    return interval(1).pipe(take(3));
  }

  fail() {
    throw new RpcException("sold out");
  }

  reject(context) {
    context.getChannelRef().nack(context.getMessage(), false, false);
    throw new RpcException("refused");
  }
}

Ctx()(Prices.prototype, "reject", 0);
for (const name of ["price", "stream", "fail", "reject"]) {
  MessagePattern(name)(Prices.prototype, name, Object.getOwnPropertyDescriptor(Prices.prototype, name));
}
Controller()(Prices);

class Root {}
Module({ controllers: [Prices] })(Root);

async function main() {
  const strategy = new HoldfastServer(new App(), { queue: "prices", declare: true });
  const service = await NestFactory.createMicroservice(Root, { strategy, logger: false });
  await service.listen();
  const client = new ClientRMQ({ urls: [process.env.HOLDFAST_BROKER], queue: "prices", noAssert: true });
  const ask = (pattern) => lastValueFrom(client.send(pattern, "tea").pipe(toArray()));
  try {
    assert.deepEqual(await ask("price"), [{ item: "tea", cents: 100 }]);
    assert.deepEqual(await ask("stream"), [0, 1, 2]);
    await assert.rejects(ask("fail"), { message: "sold out" });
    await assert.rejects(ask("reject"), { message: "refused" });
    console.log("every caller has its answer");
  } finally {
    await client.close();
    await service.close();
  }
}

void main();
