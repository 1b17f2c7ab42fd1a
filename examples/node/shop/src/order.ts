import { IsInt, IsPositive } from "class-validator";

export class Order {
  @IsInt()
  id!: number;

  @IsInt()
  @IsPositive()
  amount!: number;
}
