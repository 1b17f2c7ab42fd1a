package cli

import (
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func (f *fake) sendPlain(queue string) {
	f.t.Helper()
	f.DeclareQueue(queue)
	if err := f.Publish(f.t.Context(), broker.Target{Queue: queue}, &broker.Message{Body: []byte("work")}); err != nil {
		f.t.Fatal(err)
	}
}

func TestServe_leaves_live_work_of_a_service_that_is_down(t *testing.T) {
	t.Parallel()
	for queue, why := range map[string]string{"orders": "parks messages in orders.parked", "mail": "no record of a failure", "payment.failed": "no record of a failure"} {
		f, _ := newFakeWithConfig(t, "brokers: {default: {dead_letters: ["+queue+"]}}")
		f.sendPlain(queue)
		if f.want(f.run("serve", "--check"), cmdutil.ExitUsage, why); t.Failed() {
			return
		}
		f.startServe()("/health/ready", http.StatusOK, why)
		f.wantDepth(queue, 1)
		if marked, err := f.Drained(t.Context(), queue); marked || err != nil {
			t.Errorf("%s is marked as drained: %v", queue, err)
		}
	}
}

func TestServe_takes_dead_letters_without_a_record(t *testing.T) {
	t.Parallel()
	f, _ := newFakeWithConfig(t, "brokers: {default: {unchecked_dead_letters: [attic], dead_letters: [mail.dlq]}}")
	f.sendPlain("attic")
	f.sendPlain("mail.dlq")
	f.startServe()
	testenv.Eventually(t, time.Minute, "both are taken", func() bool { return len(f.Messages("attic"))+len(f.Messages("mail.dlq")) == 0 })
}

func TestResume_leaves_the_messages_of_a_neighbour(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.sendPlain("orders.hold")
	f.want(f.run("resume", "orders"), cmdutil.ExitIncomplete, "Holdfast did not hold it")
	f.wantDepth("orders.hold", 1)
}
