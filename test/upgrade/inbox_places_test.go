//go:build servers

package upgrade

import (
	"context"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/inbox"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store"
)

func TestInboxOnSQLiteKeepsQueueAndType(t *testing.T) {
	eachRelease(t, func(t *testing.T, from string) {
		unpack(t, from, "site.zip").onSQLite().expectInboxRecord("ORDERS/billing")
	})
}

func TestInboxOnPostgresKeepsQueueAndType(t *testing.T) {
	eachWith(t, "servers.zip", func(t *testing.T, from string) { restorePostgres(t, from).expectInboxRecord("orders") })
}

func TestInboxOnMySQLKeepsQueueAndType(t *testing.T) {
	eachWith(t, "mysql.zip", func(t *testing.T, from string) {
		testenv.EachMySQL(t, func(t *testing.T, server testenv.MySQL) {
			s := unpack(t, from, "mysql.zip").onMySQL(server)
			server.SQLAsOwner(t, read(t, s.dir, "tables.sql"))
			server.SQL(t, read(t, s.dir, "rows.sql"))
			s.expectInboxRecord("ORDERS/billing")
		})
	})
}

// expectInboxRecord lets the id that leaveRows has recorded arrive again, from another queue. The record must still say
// where the first message came from, or nothing if its release had no columns for that.
func (s *deployment) expectInboxRecord(queue string) {
	var want [2]string
	if strings.Contains(read(s.t, s.dir, "migrations.sha256"), "inbox_places") {
		want = [2]string{queue, "orders.placed"}
	}
	s.run(testenv.ExitOK, "migrate")
	s.transact(func(ctx context.Context, tx transaction) error {
		first, was, err := tx.RecordInbox(ctx, store.Handled{Consumer: "billing", ID: "handled", Queue: "refunds", Type: "orders.refunded"})
		if got := [2]string{was.Queue, was.Type}; first || got != want {
			s.t.Errorf("the id is new (%t) or came from %q, want a duplicate from %q", first, got, want)
		}
		return err
	})
	if strings.Contains(read(s.t, s.dir, "migrations.sha256"), "inbox_work") {
		s.expectAnswersAndOwner()
	}
}

var archiveOwner = store.Broker{Kind: "RabbitMQ", VirtualHost: "archive"}

// leaveAnswersAndOwner leaves what a person has said about one id from several queues, and the broker of a destination.
func (s *deployment) leaveAnswersAndOwner() {
	s.run(testenv.ExitOK, "inbox same --consumer audit --queue payments --queue renamed")
	s.run(testenv.ExitOK, "inbox different --consumer audit --queue payments --queue refunds")
	s.run(testenv.ExitOK, "inbox different --consumer audit --queue payments --queue disputes")
	s.run(testenv.ExitOK, "inbox different --consumer audit --queue refunds --queue disputes")
	s.expectOutcome("payments", inbox.Applied)
	s.expectOutcome("refunds", inbox.Applied)
	_, err := s.tables.Assign(s.t.Context(), "archive", archiveOwner)
	must(s.t, err)
}

func (s *deployment) expectAnswersAndOwner() {
	s.expectOutcome("renamed", inbox.Duplicate)
	s.expectOutcome("refunds", inbox.Duplicate)
	s.expectOutcome("disputes", inbox.Applied)
	if owner, err := s.tables.Assign(s.t.Context(), "archive", store.Broker{Kind: "Kafka"}); owner != archiveOwner {
		s.t.Errorf("the destination belongs to %v: %v", owner, err)
	}
}

// expectOutcome lets the same id arrive from a queue.
func (s *deployment) expectOutcome(queue string, want inbox.Outcome) {
	s.t.Helper()
	s.transact(func(ctx context.Context, tx transaction) error {
		id := inbox.ID{Message: "shared", Queue: queue, Type: "booked"}
		got, err := inbox.Once(ctx, tx, "audit", id, func(context.Context) error { return nil })
		if got.Outcome != want {
			s.t.Errorf("from %s, the outcome is %v, want %v", queue, got.Outcome, want)
		}
		return err
	})
}
