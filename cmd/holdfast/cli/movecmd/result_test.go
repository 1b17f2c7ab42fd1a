package movecmd

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/triage"
)

// A copy that was sent before a signal can still arrive after it.
func TestStopSaysThatCopiesAreInDoubt(t *testing.T) {
	reporter := &resultReporter{Runtime: &cmdutil.Runtime{Printer: cmdutil.Printer{Env: cmdutil.Env{Stdout: io.Discard}}}, pastVerb: "replayed"}
	err := reporter.finish(triage.Outcome{}, errors.Join(context.Canceled, broker.ErrUnknown))
	var said strings.Builder
	cmdutil.PrintError(&said, err)
	for text, want := range map[string]bool{"stopped after 0 messages": true, "may duplicate": true, "not looked at": false} {
		if strings.Contains(said.String(), text) != want {
			t.Errorf("%q: want %v in\n%s", text, want, &said)
		}
	}
}

func TestStopSaysThatRemovalsAreInDoubt(t *testing.T) {
	reporter := &resultReporter{Runtime: &cmdutil.Runtime{Printer: cmdutil.Printer{Env: cmdutil.Env{Stdout: io.Discard}}}, pastVerb: "discarded"}
	if err := reporter.finish(triage.Outcome{Moved: 1}, errors.Join(context.Canceled, broker.ErrDetached)); !errors.Is(err, broker.ErrDetached) {
		t.Errorf("the doubt is missing in: %v", err)
	}
}
