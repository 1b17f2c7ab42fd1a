import { Logger } from "@nestjs/common";
import { createShop } from "./shop";

async function main(): Promise<void> {
  const nest = await createShop();
  nest.enableShutdownHooks();
  await nest.startAllMicroservices();
  await nest.listen(process.env.PORT ?? 3000, "127.0.0.1");
  Logger.log(`the shop is at ${await nest.getUrl()}/orders`);
}

void main();
