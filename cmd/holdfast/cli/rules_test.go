package cli

import (
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestRules(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.want(f.run("rules"), cmdutil.ExitOK, "groups:", "- alert: HoldfastConsumerDetached")
	f.want(f.run("rules", "--output", "json"), cmdutil.ExitOK, `"name":"HoldfastConsumerDetached","severity":"critical","expr":"holdfast_attached == 0","for_seconds":60,`)
	f.want(f.run("rules", "--dashboard"), cmdutil.ExitOK, `"uid": "holdfast"`)
	f.want(f.run("rules", "more"), cmdutil.ExitUsage)
}
