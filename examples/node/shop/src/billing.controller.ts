import { Controller, UseFilters } from "@nestjs/common";
import { Ctx, EventPattern, Payload } from "@nestjs/microservices";
import { addToOutbox } from "holdfast-mq";
import type { HoldfastContext } from "holdfast-mq/nestjs";
import type { PoolClient } from "pg";
import { InvalidEventFilter } from "./invalid-event.filter";
import { Order } from "./order";

const reviewAfterSeconds = Number(process.env.REVIEW_AFTER_SECONDS ?? 24 * 3600);

@Controller()
@UseFilters(InvalidEventFilter)
export class BillingController {
  // The server's inbox has begun the transaction, and commits it when this returns.
  @EventPattern("order.placed")
  async bill(@Payload() order: Order, @Ctx() { transaction: db }: HoldfastContext<PoolClient>): Promise<void> {
    await db.query("INSERT INTO payments (order_id, amount) VALUES ($1, $2)", [order.id, order.amount]);
    // These come back to this queue on purpose. Their types lead them to MailController, and never to this handler.
    await addToOutbox(db, "shop", "shop.orders", order, { type: "order.paid", orderingKey: order.id });
    await addToOutbox(db, "shop", "shop.reviews", order, { type: "review.due", notBefore: new Date(Date.now() + reviewAfterSeconds * 1000) });
  }
}
