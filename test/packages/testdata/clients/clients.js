// Opens each client that the manual names. transaction runs a function, and bill uses once as 0.0.10's manual did.
const { addToOutbox, once } = require("holdfast-mq");

const url = new URL(process.env.DATABASE_URL);
const onMySQL = url.protocol === "mysql:";
const login = { host: url.hostname, port: Number(url.port), user: url.username, password: url.password, database: url.pathname.slice(1) };
const ignore = () => {};

async function connect() {
  if (onMySQL) return (await require("mysql2/promise").createConnection(login)).on("error", ignore);
  const db = new (require("pg").Client)(login).on("error", ignore);
  await db.connect();
  return db;
}

function postgresTransactions(pool) {
  return async (work) => {
    const db = await pool.connect();
    db.on("error", console.error); // the pool listens only to its idle connections
    try {
      await db.query("BEGIN");
      await work(db);
      await db.query("COMMIT");
    } catch (error) {
      db.release(true); // closes the connection, which rolls back
      throw error;
    }
    db.off("error", console.error);
    db.release();
  };
}

function mySQLTransactions(pool) {
  return async (work) => {
    const db = await pool.getConnection();
    db.on("error", console.error);
    try {
      await db.query("BEGIN");
      await work(db);
      await db.query("COMMIT");
    } catch (error) {
      db.destroy(); // closes the connection, which rolls back
      throw error;
    }
    db.off("error", console.error);
    db.release();
  };
}

function ofDriver(pool) {
  const transaction = onMySQL ? mySQLTransactions(pool) : postgresTransactions(pool);
  async function bill(order, message, pay) {
    await transaction(async (db) => {
      if (await once(db, "billing", message)) {
        await addToOutbox(db, "payments", "payments.made", order, { orderingKey: order.id });
        await pay(db, order); // your own changes
      }
    });
  }
  return { database: pool, execute: (db, sql) => db.query(sql), transaction, bill, close: () => pool.end() };
}

function ofORM(orm, execute, close) {
  async function bill(order, message, pay) {
    await orm.transaction(async (tx) => {
      if (await once(tx, "billing", message)) {
        await addToOutbox(tx, "payments", "payments.made", order, { orderingKey: order.id });
        await pay(tx, order);
      }
    });
  }
  return { database: orm, outside: orm, execute, transaction: (work) => orm.transaction(work), bill, close };
}

function openPrisma() {
  const { PrismaClient } = require(onMySQL ? "prisma-mysql" : "prisma-postgres");
  const adapter = onMySQL
    ? new (require("@prisma/adapter-mariadb").PrismaMariaDb)({ ...login, connectionLimit: 1, allowPublicKeyRetrieval: true })
    : new (require("@prisma/adapter-pg").PrismaPg)(login);
  const prisma = new PrismaClient({ adapter, transactionOptions: { maxWait: 60_000, timeout: 60_000 } });
  async function bill(order, message, pay) {
    await prisma.$transaction(async (tx) => {
      if (await once(tx, "billing", message)) {
        await addToOutbox(tx, "payments", "payments.made", order, { orderingKey: order.id });
        await pay(tx, order);
      }
      await tx.$executeRawUnsafe(onMySQL ? "CALL holdfast_check_transaction(TRUE)" : "SELECT 1");
    });
  }
  return { database: prisma, outside: prisma, execute: (tx, sql) => tx.$executeRawUnsafe(sql), transaction: (work) => prisma.$transaction(work), bill, close: () => prisma.$disconnect() };
}

// Follows the recipe for the procedures, with the client that cannot read their rows.
function openPrismaByHand() {
  const client = openPrisma();
  const bill = (order, _, pay) =>
    client.transaction(async (tx) => {
      const [, record, ask, add, , check] = process.env.RECIPE.replaceAll("4711", order.id).split(/;.*\n/);
      await client.execute(tx, record);
      const [row] = await tx.$queryRawUnsafe(ask);
      if (!(row.duplicates > 0)) {
        await client.execute(tx, add);
        await pay(tx, order);
      }
      await client.execute(tx, check);
    });
  return { ...client, bill };
}

function openSequelize(dialect) {
  const dialectOptions = dialect === "mariadb" ? { allowPublicKeyRetrieval: true } : {};
  const orm = new (require("sequelize").Sequelize)({ ...login, username: login.user, dialect, dialectOptions, logging: false });
  return ofORM(orm, (transaction, sql) => orm.query(sql, { transaction }), () => orm.close());
}

const clients = {
  pg: () => ofDriver(new (require("pg").Pool)(login).on("error", ignore)),
  mysql2: () => ofDriver(require("mysql2/promise").createPool(login)),
  connector: () => ofDriver(require("mariadb").createPool({ ...login, connectionLimit: 1, allowPublicKeyRetrieval: true })),
  prisma: openPrisma,
  prisma_by_hand: openPrismaByHand,
  sequelize: () => openSequelize(onMySQL ? "mysql" : "postgres"),
  sequelize_connector: () => openSequelize("mariadb"),
  knex() {
    const orm = require("knex")({ client: onMySQL ? "mysql2" : "pg", connection: { ...login }, pool: { min: 0 } });
    return ofORM(orm, (tx, sql) => tx.raw(sql), () => orm.destroy());
  },
  knex_explicit() {
    const { outside, execute, close } = clients.knex();
    async function transaction(work) {
      const tx = await outside.transaction();
      try {
        await work(tx);
        await tx.commit();
      } catch (error) {
        await tx.rollback();
        throw error;
      }
    }
    return ofORM({ transaction }, execute, close);
  },
  drizzle() {
    const pool = onMySQL ? require("mysql2/promise").createPool(login) : new (require("pg").Pool)(login).on("error", ignore).on("connect", (db) => db.on("error", ignore));
    const orm = require(onMySQL ? "drizzle-orm/mysql2" : "drizzle-orm/node-postgres").drizzle(pool);
    return ofORM(orm, (tx, sql) => tx.execute(sql), () => pool.end());
  },
  async typeorm() {
    const orm = await new (require("typeorm").DataSource)({ ...login, username: login.user, type: onMySQL ? "mysql" : "postgres" }).initialize();
    return ofORM(orm, (tx, sql) => tx.query(sql), () => orm.destroy());
  },
};

module.exports = { clients, connect, login, onMySQL };
