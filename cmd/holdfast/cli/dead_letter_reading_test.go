package cli

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// Not parallel: the names apply to the whole process.
func TestLetter_in_a_wrapper_with_named_fields(t *testing.T) {
	t.Parallel()
	const fields = " --from orders.dlq --error-header body.why --origin-header body.from"
	for _, verb := range []string{"replay orders", "edit orders #1 --set-header a=b"} {
		f := newFake(t)
		letter := &broker.Message{Body: []byte(`{"why":"no rate","from":"orders","order":{"n":1},"headers":{"tenant":"eu"}}`)}
		if err := f.Publish(t.Context(), broker.Target{Queue: "orders.dlq"}, letter); err != nil {
			t.Fatal(err)
		}
		f.want(f.run(strings.Fields("parked --payload-field body.order"+fields)...), cmdutil.ExitOK, "no rate", "--payload-field body.order")
		f.want(f.run(strings.Fields(verb+" --yes --payload-field order"+fields)...), cmdutil.ExitUsage, "write body.FIELD")
		f.want(f.run(strings.Fields(verb+" --yes"+fields)...), cmdutil.ExitIncomplete, "--payload-field")
		f.want(f.run(strings.Fields(verb+" --yes --payload-field body.order"+fields)...), cmdutil.ExitOK)
		got := f.Messages("orders")
		if len(got) != 1 || string(got[0].Message.Body) != `{"n":1}` || got[0].Message.Headers["tenant"] != "eu" {
			t.Errorf("%s has sent %+v", verb, got)
		}
	}
}

// twiceBoundBroker routes every key to two queues.
type twiceBoundBroker struct{ app.Broker }

func (b twiceBoundBroker) Sift(ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error)) (broker.Sifted, error) {
	return b.Broker.Sift(ctx, queue, o, func(ctx context.Context, m *broker.Stored) (broker.Action, error) {
		m.Native = dlqformat.WithBoundQueues(m.Native, []string{"mail", "orders"})
		return pick(ctx, m)
	})
}

func TestLetter_whose_route_leads_to_two_queues(t *testing.T) {
	t.Parallel()
	f := withInvoice(t, map[string]any{"x-exception-message": "no rate", "x-original-exchange": "shop", "x-original-routingKey": "placed"})
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) { return twiceBoundBroker{f.Peer()}, nil }
	f.want(f.run("parked", "--from", "invoices.dlq"), cmdutil.ExitOK, "--to-queue mail", "--to-queue orders")
	f.want(f.run("replay", "orders", "--from", "invoices.dlq"), cmdutil.ExitIncomplete, `["mail" "orders"]`)
	f.want(f.run("replay", "invoices", "--from", "invoices.dlq", "--to-queue", "invoices"), cmdutil.ExitIncomplete, "of other queues 1")
	f.want(f.run("replay", "orders", "--from", "invoices.dlq", "--to-queue", "orders"), cmdutil.ExitOK, "replayed 1")
}

func TestLetter_with_unread_AMQP10_properties_is_refused(t *testing.T) {
	t.Parallel()
	f := withInvoice(t, map[string]any{"x-opt-reason": "no rate", "x-death": []any{}})
	f.want(f.run("replay", "--from", "invoices.dlq", "--to-queue", "invoices", "--yes"), cmdutil.ExitIncomplete, "any subject")
	f.wantDepth("invoices.dlq", 1)
}

func TestLetter_keeps_the_id_of_its_library_in_lists(t *testing.T) {
	t.Parallel()
	f := withInvoice(t, map[string]any{"task": "bill", "lang": "py", "id": "task-17"})
	f.want(f.run("replay", "--from", "invoices.dlq", "--to-queue", "orders.dlq", "--retry-permitted"), cmdutil.ExitOK)
	f.want(f.run("parked", "--from", "orders.dlq", "--messages"), cmdutil.ExitOK, "\ntask-17 ")
}

func TestLetter_whose_error_quotes_a_password(t *testing.T) {
	t.Parallel()
	const failure = "cannot connect to postgres://app:hunter2@db/shop"
	f := withInvoice(t, map[string]any{"x-exception-message": failure})
	f.want(f.run("export", "invoices.dlq", "--group", broker.Fingerprint(failure)), cmdutil.ExitOK, failure)
	for _, line := range []string{"peek invoices.dlq", "show invoices.dlq #1", "replay invoices.dlq --to-queue invoices --filter connect --yes"} {
		r := f.run(strings.Fields(line)...)
		if said := r.out + r.errOut; strings.Contains(said, "hunter2") || !strings.Contains(said, "cannot connect") {
			t.Errorf("%s prints:\n%s", line, said)
		}
	}
}

func TestLetter_without_a_time_may_be_recent(t *testing.T) {
	t.Parallel()
	death := map[string]any{"queue": "invoices", "reason": "rejected", "count": int64(1), "time": time.Unix(1e9, 0)}
	f := withInvoice(t, map[string]any{"x-death": []any{death}})
	f.want(f.run("parked", "--from", "invoices.dlq"), cmdutil.ExitOK, "d ago; dead-lettered")

	undated := &broker.Message{Body: []byte("{}")}
	if err := f.Publish(t.Context(), broker.Target{Queue: "invoices.dlq"}, undated); err != nil {
		t.Fatal(err)
	}
	f.want(f.run("parked", "--from", "invoices.dlq"), cmdutil.ExitOK, "d ago, and 1 at an unknown time; dead-lettered")
}
