package cli

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
)

func TestEraseAsksAboutStoredMessagesThatTheSearchFinds(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.storeFailures("cannot open " + customerPhone + ".pdf")
		o.storeFailures("no extension " + customerPhone + "-12")
		o.erasePhone("--yes", cmdutil.ExitIncomplete, "2 stored messages may be this customer's", "holdfast show 1", "holdfast show 2")
		o.erasePhone("--yes --also 1", cmdutil.ExitIncomplete, "Erased 1 message", "1 stored message may be")
		o.wantUnsaid(o.erasePhone("--yes --keep 2", cmdutil.ExitOK, "Kept as somebody else's: 2"), "INCOMPLETE")
		o.runLine("audit --limit 1", cmdutil.ExitOK, "confirmed as somebody else's: 2")
		o.runLine("show 2", cmdutil.ExitOK, "no extension")
	})
}

func TestEraseAsksAboutHeldMessagesThatTheSearchFinds(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.failWithPhone("orders.hold", "hers-first", customerPhone+".pdf")
		o.failWithPhone("orders.hold", "of-another", customerPhone+"-12")
		o.serveBroker(o.Broker)
		r := o.erasePhone("--yes", cmdutil.ExitIncomplete, "2 held messages in orders.hold on main may be this customer's")
		o.wantUnsaid(r, customerPhone)

		var preview failures.Erasure
		o.must(json.Unmarshal([]byte(o.erasePhone("--output json --field body.customer.phone", cmdutil.ExitOK).out), &preview))
		if len(preview.Uncertain) != 2 || preview.MissingField != "" { // only held messages have the field
			t.Fatalf("got %+v", preview)
		}
		hers, other := preview.Uncertain[0], preview.Uncertain[1]
		o.runLine(strings.TrimPrefix(hers.Command, "holdfast "), cmdutil.ExitOK, customerPhone+".pdf")
		_, err := o.store.Messages.GetHeld(t.Context(), failures.Source{Broker: hers.Broker, Queue: hers.Queue}, hers.Name) // the page's link
		o.must(err)

		flags := "--yes --also " + hers.Name + " --keep " + other.Name
		r = o.erasePhone(flags, cmdutil.ExitIncomplete, "1 held message in orders.hold on main has the value")
		o.runLine(o.suggestedCommand(r, "discard")+" --yes", cmdutil.ExitOK)
		o.erasePhone(flags, cmdutil.ExitOK)
		if held := o.Messages("orders.hold"); len(held) != 1 || !strings.Contains(string(held[0].Message.Body), "-12") {
			t.Errorf("the hold has %v, and not just the other customer's message", held)
		}
	})
}

func TestEraseAsksAboutDeadLettersThatTheStoreDoesNotTake(t *testing.T) {
	o := newStoreFixture(t)
	o.failWithPhone("orders.dlq", "of-another", customerPhone+"-12")
	o.serveBroker(o.Broker)
	untaken := failures.Memo{Kind: storememo.Untaken, Key: "main", Value: `{"Queues":[{"Queue":"orders.dlq","Messages":1}]}`, Until: time.Now().Add(time.Hour)}
	o.must(o.store.Memos.Set(t.Context(), untaken))
	r := o.erasePhone("--yes", cmdutil.ExitIncomplete, "1 failed message in orders.dlq on main may be")
	o.runLine(o.suggestedCommand(r, "show"), cmdutil.ExitOK, customerPhone+"-12")
}

func TestEraseWithAMistypedFieldFailsUnlessAScriptAcceptsThat(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.failWithPhone("orders.parked", "hers-first", customerPhone)
		o.storeFailures()
		const typo = "--yes --field body.customer_phone"
		o.erasePhone(typo, cmdutil.ExitIncomplete, "No message has the field body.customer_phone", "--accept-missing-field")
		o.runLine("audit --limit 1", cmdutil.ExitOK, "INCOMPLETE: no message has the field")
		o.erasePhone(typo+" --output json", cmdutil.ExitIncomplete, `"complete":false`, `"missing_field":"body.customer_phone"`)
		o.erasePhone(typo+" --accept-missing-field", cmdutil.ExitOK, "No message has the field")
		o.erasePhone("--yes --field body.customer.phone", cmdutil.ExitOK, "Erased 1 message")
	})
}
