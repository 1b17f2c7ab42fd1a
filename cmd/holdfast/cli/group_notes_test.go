package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestGroupsSetNeitherCutsNorReplacesANoteInSilence(t *testing.T) {
	o := newStoreFixture(t)
	o.park("orders.parked", "a", func(*broker.Capture, *broker.Message) {})
	o.storeFailures()
	m, err := o.store.Messages.Get(t.Context(), 1)
	o.must(err)
	o.wantUnsaid(o.run("groups", "set", m.Group, "--note", "do NOT discard"), "replaced")
	if r := o.run("groups", "set", m.Group, "--note", strings.Repeat("x", 5000)); r.code == cmdutil.ExitOK || !strings.Contains(r.errOut, "may have 4096") {
		t.Errorf("a long note gives %+v", r)
	}
	o.want(o.run("groups", "set", m.Group, "--note", "test orders"), cmdutil.ExitOK, `replaced the note "do NOT discard"`)
}
