import { Controller, Logger, UseFilters } from "@nestjs/common";
import { Ctx, EventPattern, Payload } from "@nestjs/microservices";
import type { HoldfastContext } from "holdfast-mq/nestjs";
import { InvalidEventFilter } from "./invalid-event.filter";
import { Order } from "./order";

@Controller()
@UseFilters(InvalidEventFilter)
export class MailController {
  private readonly logger = new Logger("Mail");

  @EventPattern("order.paid")
  sendReceipt(@Payload() order: Order, @Ctx() { message }: HoldfastContext): void {
    this.logger.log(`receipt for order ${order.id}, attempt ${message.attempt}`);
  }

  @EventPattern("review.due")
  askForReview(@Payload() order: Order): void {
    this.logger.log(`please review order ${order.id}`);
  }
}
