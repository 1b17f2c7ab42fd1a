// Package store is the interface between Holdfast and a database. It has three parts: the outbox that a
// relay empties, the inbox that knows which messages were handled, and the table of messages that are set
// aside. [store/postgres] and [store/sqlite] implement all of it. The suite store/storetest defines what
// that means.
//
// A service writes in its own transaction. A store wraps that transaction ([OutboxTx],
// [InboxTx], [SetAsideTx]), and never begins, commits or rolls it back. Relays and
// operators use short transactions of the store's own ([Outbox], [Inbox], [SetAsides]).
//
// All times come from the database's clock, so producers and relays agree even if their
// clocks differ. No clock decides who may publish: see [Outbox.Beat].
package store
