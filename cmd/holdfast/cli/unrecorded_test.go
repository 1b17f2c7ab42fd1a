package cli

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestGroup_moves_messages_without_a_record_only_from_a_named_queue(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.sendPlain("orders.dlq")
	group := " --group " + broker.Fingerprint("nothing says why it is here")
	replay := "replay" + group + " --from orders.dlq --to-queue "
	f.want(f.run("parked"), cmdutil.ExitOK, "replay"+group+" --dry-run orders\n")
	f.waiting[1].Sources = []string{"orders", "shipping"}
	f.want(f.run("parked"), cmdutil.ExitOK, replay+"QUEUE --dry-run")
	f.waiting[1].Sources = nil
	f.want(f.run(strings.Fields("export"+group)...), cmdutil.ExitOK, "exported 1")
	for _, verb := range []string{"replay --to-queue orders", "discard --yes", "export --remove --file " + filepath.Join(t.TempDir(), "out")} {
		f.want(f.run(strings.Fields(verb+group)...), cmdutil.ExitIncomplete, "no record of a failure", "--from orders.dlq")
		f.wantDepth("orders.dlq", 1)
	}
	f.want(f.run(strings.Fields(replay+"orders")...), cmdutil.ExitOK, "replayed 1")
}

func TestServe_check_points_from_ingest_to_dead_letters(t *testing.T) {
	t.Parallel()
	f, _ := newFakeWithConfig(t, "brokers: {default: {queues: [orders]}}")
	f.want(f.run("serve", "--ingest", "orders.dlq", "--check"), cmdutil.ExitUsage, "list it under dead_letters")
}

func TestParked_reads_a_queue_that_serve_refuses_on_the_broker(t *testing.T) {
	t.Parallel()
	f, _ := newFakeWithConfig(t, "brokers: {default: {dead_letters: [mail]}}")
	f.sendPlain("mail")
	f.startServe()("/health/ready", http.StatusOK, "live work")
	testenv.Eventually(t, time.Minute, "the store knows of the refusal", func() bool {
		r := f.run("store", "status", "--output", "json")
		return strings.Contains(r.out, "live work")
	})
	f.want(f.run("parked", "--from", "mail"), cmdutil.ExitOK, "1 message")
}
