package app

import (
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/driver/management"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/telemetry"
)

func TestTheDocumentedConfigIsValid(t *testing.T) {
	page, err := os.ReadFile("../../../docs/run/serve.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(page), "```yaml")
	text, _, _ = strings.Cut(text, "```")
	var c ServeConfig
	err = c.Read(&settings.File{Getenv: func(string) string { return "postgres://h/db" }}, []byte(text))
	if err != nil || len(c.Brokers) != 2 || c.PrimaryBroker().Inboxes[0].Consumer != "billing" || !c.Policy.Approval {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestRabbitLimits_takes_the_lower_of_argument_and_policy(t *testing.T) {
	q := management.Queue{
		Type: "quorum", DeliveryLimit: 20,
		Arguments: management.Arguments{"x-max-length": 100.0}, Effective: management.Arguments{"max-length": 10.0, "overflow": "reject-publish"},
	}
	if got := limitsOf(q.InForce()); !reflect.DeepEqual(got, queues.Rules{MaxLength: new(int64(10)), RefusesWhenFull: true, DeliveryLimit: new(int64(20))}) {
		t.Error(got)
	}
}

func TestStoreMetrics_add_up_by_queue_and_keep_empty_ones(t *testing.T) {
	now := time.Now()
	probe := storeMetrics(&failures.Status{
		At: now, Places: []failures.Place{{Queue: "empty"}, {Queue: "shared"}}, Plans: []failures.Plan{{Stage: failures.Stopped}, {Stage: failures.Paused}},
		Backlogs: []failures.Backlog{{Place: "shared", Waiting: 2, Oldest: now.Add(-time.Hour)}, {Place: "shared", Waiting: 1}},
	})
	if want := []telemetry.StoredSnapshot{{Queue: "empty"}, {Queue: "shared", Waiting: 3, Oldest: time.Hour}}; !reflect.DeepEqual(probe.Queues, want) || probe.StoppedPlans != 1 {
		t.Errorf("%+v", probe)
	}
}

func TestLimits_know_the_rules_of_each_type(t *testing.T) {
	for _, c := range []struct {
		kind, own, policy string
		drops             bool
	}{
		{"classic", "reject-publish", "drop-head", false},
		{"classic", "", "reject-publish-dlx", false},
		{"quorum", "reject-publish", "drop-head", true},
		{"quorum", "drop-head", "reject-publish", false},
		{"quorum", "", "reject-publish-dlx", true},
	} {
		q := management.Queue{Type: c.kind, Arguments: management.Arguments{"x-overflow": c.own}, Effective: management.Arguments{"overflow": c.policy}}
		if c.own == "" {
			delete(q.Arguments, "x-overflow")
		}
		if q.InForce().RefusesWhenFull() == c.drops {
			t.Errorf("%+v", c)
		}
	}
}
