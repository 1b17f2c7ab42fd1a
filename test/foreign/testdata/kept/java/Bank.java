package shop;

import java.io.IOException;
import java.net.URI;

/** Calls the test, which decides whether an order fails. */
final class Bank {
  static void charge(String order) {
    try {
      URI.create(System.getenv("BANK") + "/" + order).toURL().openStream().close();
    } catch (IOException e) {
      throw new IllegalStateException("card declined");
    }
  }
}
