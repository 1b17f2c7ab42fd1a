// A pool for an Inbox on MySQL or MariaDB. That for PostgreSQL is in docs/consume/node.md.

// Lets MySQL end a statement that waits for a lock, before the handler's timeout. On PostgreSQL, set statement_timeout.
// If a pooler refuses or ignores that option, use ALTER ROLE … SET statement_timeout = '25s'.
function poolForMySQL(url) {
  const pool = require("mysql2/promise").createPool({ uri: url, connectTimeout: 5000 });
  pool.pool.on("connection", (db) => db.query("SET lock_wait_timeout = 25, innodb_lock_wait_timeout = 25", (error) => error && console.error(error)));
  return pool;
}

module.exports = { poolForMySQL };
