// A service that has not been ported. It prints its first event, and ends.
const { newModule } = require("./nestjs-support");
const { NestFactory } = require("@nestjs/core");
const { EventPattern, Transport } = require("@nestjs/microservices");

async function main() {
  const bill = (order) => {
    console.log("billed", JSON.stringify(order));
    void nest.close();
  };
  const options = { urls: [process.env.HOLDFAST_BROKER], queue: "billing" };
  const nest = await NestFactory.createMicroservice(newModule([[bill, EventPattern("order.placed")]]), { transport: Transport.RMQ, options });
  await nest.listen();
  console.log("the neighbour listens");
}

void main();
