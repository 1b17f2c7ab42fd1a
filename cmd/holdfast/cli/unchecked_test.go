package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

func (f *fake) parkTenants() {
	for i, body := range []string{`{"tenant":"north"}`, `{"tenant":"south"}`, `{"tenant":"nor`, "\x00\x00\x00\x00\x07\x0anorth"} {
		f.park("orders.parked", fmt.Sprint("capture", i), func(_ *broker.Capture, m *broker.Message) {
			m.Body = []byte(body)
			m.ContentType = ""
		})
	}
}

var uncheckedWarning = []string{"leaves out 2 messages that it could not check", "not valid JSON", "HOLDFAST_SCHEMA_REGISTRY"}

const comparedTenant = `where body.tenant is "south"`

func TestUnchecked_messages_are_counted_and_stay_on_the_broker(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkTenants()
	for _, command := range []string{"parked", "peek orders", "export orders", "replay orders --dry-run", "discard orders --yes"} {
		r := f.run(append(strings.Fields(command), "--filter", "NOT body.tenant=north")...)
		f.want(r, 0, uncheckedWarning...)
		if strings.Count(r.errOut, uncheckedWarning[0]) != 1 {
			t.Errorf("%s: %s", command, r.errOut)
		}
		if strings.Contains(command, "--") {
			f.want(r, 0, comparedTenant, "not matching 1, not checked 2")
		}
	}
	f.want(f.run("parked", "--field", "tenant=east"), 0, uncheckedWarning[0], "1 more do not match")
	f.want(f.run("parked", "orders", "body.tenant=east"), 0, "1 more do not match")
	f.want(f.run("export", "orders", "body.tenant=east"), 1, "incomplete")
	f.want(f.run("show", "orders", "capture3"), 0, "not decoded", "HOLDFAST_SCHEMA_REGISTRY")
	f.env.Stdin = strings.NewReader(`{"tenant":"east"}`)
	f.want(f.run("edit", "orders", "capture3", "--body", "-", "--yes"), 2, "cannot be encoded")
	f.wantDepth("orders.parked", 3)
}

func TestUnchecked_messages_are_counted_and_stay_in_the_store(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.parkTenants()
		o.drainOnce("orders.parked")
		o.must(o.store.CatchUp(t.Context()))
		const selects = " NOT body.tenant=north"
		for _, command := range []string{"messages", "groups", "replay --dry-run"} {
			if r := o.runLine(command+selects, 0, uncheckedWarning...); strings.Contains(r.errOut, "could not be decoded") {
				t.Errorf("%s has a second warning: %s", command, r.errOut)
			}
			o.runLine(command+selects+" --output json", 0, `"unchecked":{"count":2`)
		}
		o.runLine("export --why test"+selects, 0, uncheckedWarning...)
		o.runLine("discard --dry-run"+selects, 0, comparedTenant)
		o.runLine("discard --why test --yes"+selects, 0, uncheckedWarning[0], comparedTenant)
		o.runLine("discard --why test --yes"+selects, 1, uncheckedWarning...)
		o.runLine("messages", 0, "3 of 3 messages")
	})
}

// The dead letters of mail are only counted on the broker, so the list has failures but no group.
func TestUnchecked_messages_are_reported_if_no_failure_has_a_group(t *testing.T) {
	inBothForms(t, func(t *testing.T, o *storeFixture) {
		o.parkTenants()
		o.drainOnce("orders.parked")
		o.must(o.store.CatchUp(t.Context()))
		mail := incident.Queue{Source: incident.Source{Broker: "main", Queue: "mail"}}
		listing := incident.Listing{
			Broker: "main", Complete: true, Untaken: []incident.FailureQueue{{Queue: "mail.dlq", Source: "mail", Messages: 5}},
			Sources: map[string][]string{"mail.dlq": {"mail"}},
		}
		o.must(o.store.SourceQueues().Record(t.Context(), incident.Survey{Queues: []incident.Queue{mail}, Listings: []incident.Listing{listing}}))
		for filter, answer := range map[string]string{"queue:mail OR body.tenant=east": "Matching: at least 5", "body.tenant=east": "Nothing matches"} {
			r := o.runLine("groups "+filter, 0, answer)
			if n := strings.Count(r.errOut, uncheckedWarning[0]); n != 1 {
				t.Errorf("groups %s warns %d times: %s", filter, n, r.errOut)
			}
		}
	})
}
