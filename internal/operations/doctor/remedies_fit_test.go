package doctor

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// remedyOf returns the whole remedy of one check.
func remedyOf(t *testing.T, f *Facts, id string) string {
	t.Helper()
	found := Examine(f).Findings
	i := slices.IndexFunc(found, func(one Finding) bool { return one.ID == id })
	if i < 0 {
		t.Fatalf("%s is not among %+v", id, found)
	}
	return strings.Join(found[i].Remedy, " ")
}

func neverAcknowledge(f *Facts) {
	reject(f, 150)
	named(f.RabbitMQ, "orders").Unacked = named(f.Before, "orders").Unacked + 10
}

func holdWithoutAck(f *Facts, unacked int64) {
	makeStalled(f, unacked)
	finish(f.Before, 0, 0)
	finish(f.RabbitMQ, 0, 0)
}

func TestRemedy_fits_what_RabbitMQ_shows(t *testing.T) {
	for name, c := range map[string]struct {
		id            string
		seed          func(*Facts)
		want, without string
	}{
		"a closed connection": {"HF020", faults["HF020"], "the broker's log says why", "prefetch"},
		"a long task":         {"HF022", faults["HF022"], "consumer timeout", "prefetch"},
		"another queue":       {"HF020", faults["HF020"], "it may read another queue", "might be"},
		"idle consumers elsewhere": {"HF020", func(f *Facts) {
			faults["HF020"](f)
			queue(f.RabbitMQ, "celery", nil).Consumers = 1
			used := queue(f.RabbitMQ, "mails", nil)
			used.Consumers, used.Totals.Published = 1, 5
		}, `might be "celery", where`, "mails"},
		"a full prefetch, and never an ack": {"HF022", func(f *Facts) { holdWithoutAck(f, 10) }, "batches that are larger than its prefetch", "Restart its"},
		"room in the prefetch":              {"HF022", func(f *Facts) { holdWithoutAck(f, 4) }, "restart it if a handler hangs", "prefetch"},
		"no acknowledgement":                {"HF037", neverAcknowledge, "Check that their code acknowledges each message. After a restart", "set a prefetch"},
		"and no prefetch": {"HF037", func(f *Facts) {
			neverAcknowledge(f)
			f.RabbitMQ.Consumers[0].Prefetch = 0
		}, "set a prefetch", "If they have"},
		"a backlog in the queue": {"HF045", faults["HF045"], "Add consumers", "prefetch"},
		"a backlog in the consumers": {"HF045", func(f *Facts) {
			faults["HF045"](f)
			q := named(f.RabbitMQ, "orders")
			q.Ready, q.Unacked = 10, 990
		}, "small prefetch", "Add consumers"},
		"a loop": {"HF038", faults["HF038"], "holdfast park orders", "cannot park"},
		"a loop that park refuses": {"HF038", func(f *Facts) {
			faults["HF038"](f)
			named(f.RabbitMQ, "orders").Delete = true
		}, "cannot park", "holdfast park"},
	} {
		f := healthyFacts()
		c.seed(f)
		if remedy := remedyOf(t, f, c.id); !strings.Contains(remedy, c.want) || strings.Contains(remedy, c.without) {
			t.Errorf("%s: want %q and not %q in: %s", name, c.want, c.without, remedy)
		}
	}
}

func TestRemedy_on_SQS_begins_with_the_missing_delete(t *testing.T) {
	f := healthyOtherBroker()
	s := &f.Broker.Survey.Sources[0]
	otherBrokerFaults["HF139"](&f.Broker.Survey, s)
	s.Unsettled = 8
	s.AckWait = 2 * time.Minute
	first, _, _ := strings.Cut(remedyOf(t, f, "HF139"), ". ")
	if !strings.Contains(first, "delete each one within the visibility timeout") {
		t.Errorf("the remedy begins with: %s", first)
	}
}

func TestAStandingPartition_is_reported_and_is_no_finding(t *testing.T) {
	f := healthyOtherBroker()
	watchPartition(f, 11, time.Minute, false)
	report := Examine(f)
	if report.Worst() != 0 || len(report.Standing) != 1 || !strings.Contains(report.Standing[0], "partition orders/0 stays at offset 5") {
		t.Errorf("the report is %+v", report)
	}
}
