package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestParked_suggests_one_replay_only_if_all_groups_are_malformed(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for i, failure := range []string{"HTTP 422: unknown schema", "HTTP 400"} {
		f.park("orders.parked", fmt.Sprint("malformed-", i), func(c *broker.Capture, _ *broker.Message) {
			c.Reason = broker.ReasonMalformed
			c.Error = failure
		})
	}
	onlyMalformed := f.run("parked", "orders")

	f.park("orders.parked", "well-formed")
	if mixed := f.run("parked", "orders"); strings.Contains(mixed.out+mixed.errOut, "all groups") {
		t.Errorf("it suggests a replay of all: %+v", mixed)
	}
	f.want(f.runSuggested(onlyMalformed, "all groups"), cmdutil.ExitOK)
	f.wantDepth("orders", 3)
}
