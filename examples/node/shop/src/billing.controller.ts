import { Controller, UseFilters } from "@nestjs/common";
import { EventPattern, Payload } from "@nestjs/microservices";
import { addToOutbox, once } from "holdfast-mq";
import { Database } from "./database";
import { InvalidEventFilter } from "./invalid-event.filter";
import { Order } from "./order";

const reviewAfterSeconds = Number(process.env.REVIEW_AFTER_SECONDS ?? 24 * 3600);

@Controller()
@UseFilters(InvalidEventFilter)
export class BillingController {
  constructor(private readonly database: Database) {}

  @EventPattern("order.placed")
  bill(@Payload() order: Order): Promise<void> {
    return this.database.transaction(async (db) => {
      // An id from the body also catches a customer who has clicked twice. The type tells this event from the order's others.
      if (!(await once(db, "billing", `${order.id}/order.placed`))) return;
      await db.query("INSERT INTO payments (order_id, amount) VALUES ($1, $2)", [order.id, order.amount]);
      // These come back to this queue on purpose. Their types lead them to MailController, and never to this handler.
      await addToOutbox(db, "shop", "shop.orders", order, { type: "order.paid", orderingKey: order.id });
      await addToOutbox(db, "shop", "shop.reviews", order, { type: "review.due", notBefore: new Date(Date.now() + reviewAfterSeconds * 1000) });
    });
  }
}
