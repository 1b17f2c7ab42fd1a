package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestSensitiveKeys_as_a_flag_and_in_files(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for _, args := range [][]string{
		{"--queue", "orders", "--exec", "exit 1", "--backoff", "none", "--sensitive-keys", "queue:orders"},
		{"--config", queuesFile(t, "queues:\n  orders: {exec: exit 1, ladder: [], sensitive_keys: ['*']}")},
	} {
		f.send(2)
		_, errOut, stop := f.startConsume(args...)
		testenv.Eventually(t, time.Minute, "both are discarded", func() bool { return strings.Count(errOut.String(), "holdfast: discarded") == 2 })
		stop()
	}
	f.want(f.run("consume", "--queue", "orders", "--exec", "true", "--sensitive-keys", "invite.#"), cmdutil.ExitUsage, "unknown syntax")
	f.want(f.run("consume", "--config", queuesFile(t, "queues:\n  orders:\n    exec: x\n    sensitive_keys:")), cmdutil.ExitUsage, "has no value")
	f.want(f.run("serve", "--config", queuesFile(t, "sensitive_keys: ['invite.>']")), cmdutil.ExitUsage, "unknown syntax")
}
