package shop;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.dao.DataAccessResourceFailureException;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.http.ResponseEntity;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.TransactionSystemException;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.RestController;
import tools.jackson.databind.json.JsonMapper;

/** Bills each order that the sidecar posts, once. examples/sql/README.md says how to run it. */
@SpringBootApplication
@RestController
public class Service {
  record Order(int id, int amount) {}

  private final JdbcTemplate sql;
  private final JsonMapper json;

  Service(JdbcTemplate sql, JsonMapper json) {
    this.sql = sql;
    this.json = json;
  }

  @PostMapping("/")
  @Transactional(rollbackFor = Exception.class)
  void orderPlaced(
      @RequestBody Order order,
      @RequestHeader("Holdfast-Message-Id") String id,
      @RequestHeader(name = "Holdfast-Queue", defaultValue = "") String queue,
      @RequestHeader(name = "Holdfast-Inbox-Type", defaultValue = "") String type) {
    String messageId = new String(id.getBytes(ISO_8859_1), UTF_8);
    String once = "SELECT holdfast.once('billing', ?, ?, ?)";
    if (sql.queryForObject(once, Boolean.class, messageId, queue, type)) {
      sql.update(
          "INSERT INTO payments (order_id, amount) VALUES (?, ?)", order.id(), order.amount());
      sql.queryForList(
          "SELECT holdfast.add('shop', 'order.paid', ?, ordering_key => ?)",
          json.writeValueAsString(order),
          order.id());
    }
  }

  @ExceptionHandler(DataIntegrityViolationException.class)
  ResponseEntity<String> park(Exception e) {
    return ResponseEntity.status(409).body(e.toString());
  }

  @ExceptionHandler({
    CannotCreateTransactionException.class,
    DataAccessResourceFailureException.class
  })
  ResponseEntity<String> outage(Exception e) {
    return ResponseEntity.status(503).header("Holdfast-Verdict", "outage").body(e.toString());
  }

  @ExceptionHandler(TransactionSystemException.class)
  ResponseEntity<String> failedRollback(TransactionSystemException e) {
    if (e.getApplicationException() instanceof DataAccessResourceFailureException lost) {
      return outage(lost);
    }
    throw e;
  }

  /** Starts the web server. */
  public static void main(String[] args) {
    SpringApplication.run(Service.class, args);
  }
}
