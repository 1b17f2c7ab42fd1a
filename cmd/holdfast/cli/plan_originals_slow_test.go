//go:build slow

package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv/policytest"
)

func TestFailedEdit_changes_nothing(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		const original = `{"order":"ORD-1","odd":1}`
		o.storeFailures("no tax code")
		o.serve()
		o.runLine("replay number:1 --set body.odd=7 --why x --yes", cmdutil.ExitOK)
		o.wantFailedCopy(`{"order":"ORD-1","odd":7}`)
		o.runLine("show 2", cmdutil.ExitOK, "from the original, message 1")

		service := newRecordingService(t, "never")
		o.runLine("try number:2 --convert body.odd=text --http "+service.URL, cmdutil.ExitOK)
		if got := service.take(); !strings.Contains(got, `"odd":"1"`) {
			t.Errorf("try sends %s", got)
		}
		o.runLine("try number:2 --remove body.nothing --http "+service.URL, cmdutil.ExitIncomplete, "do not fit 1 message")

		o.must(policytest.Weaken(t.Context(), o.store, failures.Policy{KeepClosed: time.Microsecond}, failures.Act{By: "anna"}))
		o.must(o.store.Prune(t.Context()))
		o.runLine("replay number:2 --move body.odd=body.tax.odd --dry-run", cmdutil.ExitOK, `"odd": 1`)
		o.runLine("replay number:2 --move body.odd=body.tax.odd --why x --yes", cmdutil.ExitOK, "starts from the original", `"odd": 1`)
		o.wantFailedCopy(`{"order":"ORD-1","tax":{"odd":1}}`)
		o.runLine("edit 3 --set-header tenant=b --why x --yes", cmdutil.ExitOK, "starts from the original")
		o.wantFailedCopy(original)
		o.runLine("replay number:4 --why x --yes", cmdutil.ExitOK, "starts from the original")
		o.failCopy(func(m *broker.Message) {
			if string(m.Body) != original || m.Headers["tenant"] == "b" || m.Headers[broker.HeaderEdited] != nil {
				t.Errorf("the service gets %s with %v", m.Body, m.Headers)
			}
		})
	})
}
