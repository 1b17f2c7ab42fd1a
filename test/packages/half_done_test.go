//go:build servers && unix

package packages

import (
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// seesCommit reports whether the package sees how a client's transactions end.
func (s *service) seesCommit(client string) bool {
	if s.language == node {
		return !strings.HasPrefix(client, "prisma")
	}
	return strings.HasPrefix(client, "django") || strings.HasPrefix(client, "sqlalchemy") || strings.HasPrefix(client, "atomic_session")
}

// halfDoneRun sends orders to testdata/clients/half_done, and knows what must become of them.
type halfDoneRun struct {
	*service
	queues   []string
	orders   []string
	payments map[string]int
	parked   []string
}

func (r *halfDoneRun) order(queue, way string, payments int, isParked bool) {
	number := fmt.Sprint(len(r.orders))
	order := way + "/" + number
	r.send(queue, order)
	r.orders = append(r.orders, order)
	if payments > 0 {
		r.payments[number] = payments
	}
	if isParked {
		r.parked = append(r.parked, order)
	}
	if !slices.Contains(r.queues, queue) {
		r.queues = append(r.queues, queue)
	}
}

// check runs the program until the last call of each order has returned.
func (r *halfDoneRun) check() {
	app := r.start(append([]string{filepath.Join(r.programs, "half_done"+r.extension)}, r.queues...)...)
	for _, order := range r.orders {
		r.await("returned " + order + "\n")
	}
	app.stop()
	if got := r.counts("payments", "order_id"); !maps.Equal(got, r.payments) {
		r.t.Errorf("the payments are %v, want %v", got, r.payments)
	}
	var parked []string
	for _, queue := range r.queues {
		for range r.depth(queue + ".parked") {
			m := r.take(queue + ".parked")
			parked = append(parked, m.MessageId)
			if m.Headers[broker.HeaderType] != "possibly half done" {
				r.t.Errorf("%s is parked with %q", m.MessageId, m.Headers[broker.HeaderError])
			}
		}
	}
	slices.Sort(parked)
	slices.Sort(r.parked)
	if !slices.Equal(parked, r.parked) {
		r.t.Errorf("parked %v, want %v", parked, r.parked)
	}
}

func inHalfDoneRuns(t *testing.T, test func(*halfDoneRun)) {
	for l := range databaseClients {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			onEachDatabase(t, l, func(_ *testing.T, s *service) { test(&halfDoneRun{service: s, payments: map[string]int{}}) })
		})
	}
}

func TestAFailureAfterTheCommitIsNeverDone(t *testing.T) {
	inHalfDoneRuns(t, func(r *halfDoneRun) {
		r.send("receipts")
		clients := slices.DeleteFunc(r.clients(), func(client string) bool { return client == "prisma_by_hand" }) // which calls no once
		for _, client := range clients {
			r.order("orders", client+"/fails_after_commit", 1, true)
			r.order("orders", client+"/fails_before_commit", 1, false)
			r.order("orders", client+"/done_at_commit", 1, false)
			r.order("orders", client+"/publishes_afterwards", 1, false)
			r.order("orders", client+"/sends_afterwards", 1, true) // its retry publishes, but something else had failed
			r.order("orders", client+"/publishes_inside", 1, !r.seesCommit(client))
		}
		r.check()
		for _, client := range clients {
			if refused := strings.Contains(r.output(), "the outbox is named for "+client+"\n"); refused != r.seesCommit(client) {
				r.t.Errorf("with %s, message.publish is refused: %v", client, refused)
			}
		}
		if got := r.depth("receipts"); got != 2*len(clients) {
			r.t.Errorf("%d receipts, want %d", got, 2*len(clients))
		}
	})
}

func TestABatchThatCommitsAFailedMessagesRecordParksIt(t *testing.T) {
	inHalfDoneRuns(t, func(r *halfDoneRun) {
		batch := func(client, way string, badPayments int, parks ...string) {
			for _, role := range []string{"first", "bad", "last"} {
				payments := 1
				if role == "bad" {
					payments = badPayments
				}
				r.order(client+"."+way, role, payments, slices.Contains(parks, role))
			}
		}
		for _, client := range map[language][]string{python: {"sqlalchemy", "django", "driver"}, node: {"knex", "prisma"}}[r.language] {
			batch(client, "one_transaction", 0, "bad")
			batch(client, "ids_from_the_body", 0, "bad")
			batch(client, "a_transaction_each", 1)
			batch(client, "rolls_back", 1)
			if client != "driver" { // whose transactions cannot be told apart
				batch(client, "fails_after_commit", 1, "first", "bad", "last")
			}
			if client != "prisma" {
				batch(client, "a_savepoint_each", 1)
			}
		}
		r.check()
	})
}

func TestThePrintedCommandRunsAHalfDoneMessageAgain(t *testing.T) {
	for l := range databaseClients {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			runAgainAsPrinted(t, newService(t, l))
		})
	}
}

func runAgainAsPrinted(t *testing.T, s *service) {
	s.ask = s.useDatabase()
	s.send("orders", map[language]string{python: "sqlalchemy", node: "pg"}[s.language]+"/fails_after_commit/7")
	app := s.start(filepath.Join(s.programs, "half_done"+s.extension), "orders")
	parkedWith := func(failures string, payments int) (command string) {
		t.Helper()
		var m amqp.Delivery
		testenv.Eventually(t, patience, "it is parked after "+failures+" failures", func() (found bool) {
			m, found, _ = s.channel.Get("orders.parked", false)
			if found {
				must(t, m.Nack(false, true))
			}
			return found && fmt.Sprint(m.Headers[broker.HeaderFailures]) == failures
		})
		if got := s.counts("payments", "order_id")["7"]; got != payments {
			t.Fatalf("%d payments, want %d", got, payments)
		}
		text := fmt.Sprint(m.Headers[broker.HeaderError])
		return text[strings.LastIndex(text, "\n")+1:]
	}
	run := func(command string) {
		t.Helper()
		testenv.Eventually(t, patience, "the message is back", func() bool { return s.depth("orders.parked") == 1 })
		cmd := exec.CommandContext(t.Context(), "/bin/sh", "-c", command+" --yes")
		cmd.Env = append(slices.Clone(s.env), "PATH="+filepath.Dir(testenv.Command(t)), "HOME="+t.TempDir())
		cmd.Dir = t.TempDir()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
	}
	s.await("returned ")
	parkedWith("2", 1)
	run("holdfast replay orders")
	run(parkedWith("3", 1))
	parkedWith("5", 2) // it has failed after its commit once more, and that is not repeated without a person
	run("holdfast replay orders")
	run(parkedWith("6", 2))
	parkedWith("8", 3)
	app.stop()
}
