import { BadRequestException, Catch, type ExceptionFilter } from "@nestjs/common";
import { Malformed } from "holdfast-mq";

/** Parks an event that ValidationPipe has refused, since no retry can help. */
@Catch(BadRequestException)
export class InvalidEventFilter implements ExceptionFilter {
  catch(cause: BadRequestException): never {
    throw new Malformed("", { cause });
  }
}
