import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.HttpURLConnection;
import java.net.SocketTimeoutException;
import java.net.URI;

/** The handler of both Java consumers. It asks the harness's ledger what happens to a message. */
class Ledger {
  static class DownException extends RuntimeException {}

  static class BusyException extends RuntimeException {}

  static void work(String id, boolean again) {
    try {
      switch (call("POST", "/" + id + "?again=" + again)) {
        case "ok" -> {}
        case "die" -> Runtime.getRuntime().halt(137);
        case "down" -> throw new DownException();
        case "busy" -> throw new BusyException();
        default -> throw new IllegalStateException("the order is bad");
      }
    } catch (SocketTimeoutException e) {
      throw new DownException();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  static boolean isHealthy() {
    try {
      call("GET", "/health");
      return true;
    } catch (IOException e) {
      return false;
    }
  }

  static void waitOneSecond() {
    try {
      Thread.sleep(1000);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  private static String call(String method, String path) throws IOException {
    var request =
        (HttpURLConnection) URI.create(System.getenv("LEDGER") + path).toURL().openConnection();
    request.setRequestMethod(method);
    request.setReadTimeout(30_000);
    try (var response = request.getInputStream()) {
      return new String(response.readAllBytes());
    }
  }
}
