package console

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/spellings"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

// subscriptions spells queues as Pub/Sub does. Each subscription belongs to the topic shop.
type subscriptions struct{ *membroker.Broker }

func (b subscriptions) Tools() broker.Tools {
	tools := b.Broker.Tools()
	tools.ResolveQueue = b.ResolveQueue
	tools.OtherSpellings = b.OtherSpellings
	return tools
}

func (subscriptions) ResolveQueue(_ context.Context, queue string) (string, error) {
	return strings.TrimPrefix(queue, "shop/"), nil
}

func (subscriptions) OtherSpellings(_ context.Context, queue string) ([]string, error) {
	return []string{"shop/" + queue, "mail/" + queue}, nil // the second resolves to another queue
}

// topics names queues as Kafka does.
type topics struct{ *membroker.Broker }

func (b topics) Tools() broker.Tools {
	tools := b.Broker.Tools()
	tools.Sources = b.Sources
	tools.ListsReading = b.ListsReading
	return tools
}

func (topics) Sources(context.Context) ([]string, error)              { return nil, nil }
func (topics) ListsReading(context.Context, string) ([]string, error) { return nil, nil }

// newSpelledSite has 1 failed message of orders on Pub/Sub, and 2 of orders on RabbitMQ. On Kafka, the two groups of
// visits have 4 and 8, and a group with a list of topics has 16. RabbitMQ's visits/eu has 32. So each sum is unique.
func newSpelledSite(t *testing.T, access Access) *teamSite {
	s := &teamSite{T: t}
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
	s.must(err)
	t.Cleanup(db.Close)
	s.store = failures.New(db)
	s.must(s.store.Migrate(t.Context()))
	for i, in := range []failures.Source{
		{Broker: "pubsub", Queue: "orders"},
		{Broker: "rabbit", Queue: "orders"},
		{Broker: "kafka", Queue: "visits/ads"},
		{Broker: "kafka", Queue: "visits/stats"},
		{Broker: "kafka", Queue: "*/audit"},
		{Broker: "rabbit", Queue: "visits/eu"},
	} {
		s.keep(&siteTeam{name: fmt.Sprint("source", i), broker: in.Broker, queue: in.Queue}, slices.Repeat([]string{sharedError}, 1<<i)...)
	}
	b := membroker.New()
	t.Cleanup(func() { _ = b.Close() })
	server, err := failures.NewServer(s.store, failures.ServerConfig{
		Brokers: []failures.Broker{
			{Name: "pubsub", Driver: subscriptions{b}, NoReceipts: true},
			{Name: "rabbit", Driver: b, NoReceipts: true},
			{Name: "kafka", Driver: topics{b}, NoReceipts: true},
		},
		Policy: &failures.Policy{Teams: access.Teams}, Logger: slog.New(slog.DiscardHandler),
	})
	s.must(err)
	var running sync.WaitGroup
	running.Go(func() { _ = server.Run(t.Context()) })
	t.Cleanup(running.Wait)
	testenv.Eventually(t, time.Minute, "serve has looked up the names", func() bool {
		names, err := spellings.Load(t.Context(), s.store)
		return err == nil && len(names["pubsub"].Resolved) > 0
	})
	s.handler, err = Handler(Config{Store: s.store, Access: access})
	s.must(err)
	return s
}

func (s *teamSite) wantCount(f failures.Filter, want int64) {
	s.Helper()
	got, err := s.store.Messages.Count(s.Context(), f)
	s.must(err)
	if got.N != want {
		s.Errorf("%s selects %d messages, not %d", f, got.N, want)
	}
}

func TestAFilter_takes_each_spelling_on_its_own_broker(t *testing.T) {
	t.Parallel()
	s := newSpelledSite(t, Access{})
	for f, want := range map[failures.Filter]int64{
		"queue:orders":       1 + 2,
		"queue:shop/orders":  1,
		"-queue:shop/orders": 62,
		"queue:mail/orders":  0,
		"queue:shop/*":       1,
		`queue:"a,b/audit"`:  16,
		`queue:"a,b/ads"`:    0, // */ads is no pattern here
		"queue:visits":       4 + 8,
		"NOT -queue:visits":  4 + 8,
		"-queue:visits":      63 - 4 - 8,
	} {
		s.wantCount(f, want)
	}
}

func TestAPlan_takes_a_spelling_but_no_topic(t *testing.T) {
	t.Parallel()
	s := newSpelledSite(t, Access{})
	discard := func(f failures.Filter) (failures.Plan, error) {
		return s.store.Plans.New(t.Context(), failures.Request{Kind: failures.Discard, Filter: f}, tester)
	}
	if p, err := discard("queue:shop/orders"); err != nil || p.Total != 1 {
		t.Errorf("the plan has %d messages: %v", p.Total, err)
	}
	if p, err := discard("queue:visits"); err == nil || !strings.HasSuffix(err.Error(), "name visits/ads or visits/stats") {
		t.Errorf("the plan for a topic has %d messages: %v", p.Total, err)
	}
}

// The store does not know which topics the group audit reads, so a plan spares its messages too.
func TestAPlan_spares_the_groups_of_a_negated_topic(t *testing.T) {
	t.Parallel()
	for f, want := range map[failures.Filter]int64{
		"NOT queue:visits":                   1 + 2 + 32,
		"NOT (queue:visits OR queue:orders)": 32,
		"-queue:visits OR number:999":        1 + 2 + 32,
		"-queue:visits/audit":                63 - 16,
		"-queue:visits/ads":                  63 - 4,
		"NOT -queue:visits":                  0,
	} {
		s := newSpelledSite(t, Access{}) // a plan leaves out the messages of an earlier one
		p, err := s.store.Plans.New(t.Context(), failures.Request{Kind: failures.Discard, Filter: f}, tester)
		if int64(p.Total) != want || (err != nil) != (want == 0) {
			t.Errorf("the plan for %s has %d messages, not %d: %v", f, p.Total, want, err)
		}
	}
}

func TestTeamsAndGrants_take_each_spelling_but_no_topic(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		Permission
		want int
	}{
		"grant_of_a_spelling": {Permission{Queues: []string{"shop/orders"}}, 1},
		"grant_of_a_pattern":  {Permission{Queues: []string{"shop/*"}}, 1},
		"grant_of_a_topic":    {Permission{Queues: []string{"visits"}}, 0},
		"grant_of_a_list":     {Permission{Queues: []string{"a,b/audit", "a,b/ads"}}, 16},
		"team_of_a_pattern":   {Permission{Team: "pattern"}, 0}, // an earlier team has its queue,
		"team_of_a_topic":     {Permission{Team: "topic"}, 0},
		"team_of_a_spelling":  {Permission{Team: "spelling"}, 1},
	}
	access := Access{Teams: []failures.Team{
		{Name: "topic", Owns: "queue:visits"}, {Name: "spelling", Owns: "queue:shop/orders"}, {Name: "pattern", Owns: "queue:shop/*"},
	}}
	for name, c := range cases {
		c.Role = Reader
		access.Tokens = append(access.Tokens, Token{Name: name, Secret: secretOf(name), Permission: c.Permission})
	}
	s := newSpelledSite(t, access)
	for name, c := range cases {
		response := s.ask(name, http.MethodGet, apiPrefix+"messages", nil)
		var list struct{ Messages []failures.Summary }
		s.must(json.Unmarshal(response.Body.Bytes(), &list))
		if response.Code != http.StatusOK || len(list.Messages) != c.want {
			t.Errorf("%s shows %d messages, not %d: status %d", name, len(list.Messages), c.want, response.Code)
		}
	}
	s.wantCount("team:spelling", 1)
	s.wantCount("team:pattern OR team:topic", 0)
}
