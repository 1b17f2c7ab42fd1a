package failures_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func strictPolicy() failures.Policy {
	return failures.Policy{
		Approval: true, KeepClosed: 90 * day, KeepWaiting: 400 * day,
		Hide:          failures.Hiding{Headers: []string{"Tenant"}, Fields: []string{"card", "customer.email"}},
		SensitiveKeys: []string{"invite.*", "queue:resets"},
		Teams: []failures.Team{
			{Name: "billing", Owns: "broker:main queue:billing.*", KeepClosed: 200 * day},
			{Name: "shop", Owns: "broker:main"},
		},
	}
}

func refusalOf(t testing.TB, err error) *failures.WeakeningError {
	t.Helper()
	refusal, ok := errors.AsType[*failures.WeakeningError](err)
	if !ok {
		t.Fatalf("got %v, want a refusal", err)
	}
	return refusal
}

// startServer runs a server until it has configured the store, or has refused to.
func (s *testStore) startServer(c failures.ServerConfig, previous *failures.Server) (*failures.Server, error) {
	s.Helper()
	c.Logger = slog.New(slog.DiscardHandler)
	server, err := failures.NewServer(s.Store, c)
	must(s, err)
	if previous != nil {
		server.TakeOverFrom(previous)
	}
	ctx, stop := context.WithCancel(s.ctx)
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- server.Run(ctx) }()
	testenv.Eventually(s, patience, "the server has opened the store, or ended", func() bool { return len(ended) > 0 || server.Err() == nil })
	stop()
	return server, <-ended
}

func brokerAt(realm, host string, driver broker.Drainer) []failures.Broker {
	return []failures.Broker{{Name: "main", Driver: driver, ID: string(queues.NewBrokerID(realm, []string{host})), NoReceipts: true}}
}

// Each case changes the strict policy, and says what that weakens. The safe twins weaken nothing.
var policyChanges = map[string]struct {
	change func(*failures.Policy)
	want   string
}{
	"the same":         {func(*failures.Policy) {}, ""},
	"no approval":      {func(p *failures.Policy) { p.Approval = false }, "approval is turned off"},
	"a header less":    {func(p *failures.Policy) { p.Hide.Headers = nil }, `hide.headers loses "Tenant"`},
	"another case":     {func(p *failures.Policy) { p.Hide.Headers[0], p.Hide.Fields[0] = "tenant", "Card" }, ""},
	"a narrower field": {func(p *failures.Policy) { p.Hide.Fields[0] = "payment.card" }, `hide.fields loses "card"`},
	"a wider field":    {func(p *failures.Policy) { p.Hide.Fields[1] = "email" }, ""},
	"a field's parent": {
		func(p *failures.Policy) { p.Hide.Fields[1] = "customer" },
		`hide.fields loses "customer.email": keep it beside "customer", which does not hide a text such as email=VALUE`,
	},
	"a parent more":      {func(p *failures.Policy) { p.Hide.Fields = append(p.Hide.Fields, "customer") }, ""},
	"a field more":       {func(p *failures.Policy) { p.Hide.Fields = append(p.Hide.Fields, "iban") }, ""},
	"a key's case":       {func(p *failures.Policy) { p.SensitiveKeys[0] = "Invite.*" }, `sensitive_keys loses "invite.*"`},
	"a narrower key":     {func(p *failures.Policy) { p.SensitiveKeys[0] = "invite.?" }, `sensitive_keys loses "invite.*"`},
	"a queue for a key":  {func(p *failures.Policy) { p.SensitiveKeys[0] = "queue:invite.*" }, `sensitive_keys loses "invite.*"`},
	"wider secrets":      {func(p *failures.Policy) { p.SensitiveKeys = []string{"queue:reset*", "inv*"} }, ""},
	"all are secret":     {func(p *failures.Policy) { p.SensitiveKeys = []string{"*"} }, ""},
	"the default days":   {func(p *failures.Policy) { p.KeepClosed = 0 }, "retention.closed_days falls from 90 days to 14 days"},
	"fewer waiting days": {func(p *failures.Policy) { p.KeepWaiting = day }, "retention.waiting_days falls from 400 days to 1 day"},
	"longer retentions":  {func(p *failures.Policy) { p.KeepClosed, p.KeepWaiting = 91*day, 0 }, ""},
	"a team's days":      {func(p *failures.Policy) { p.Teams[0].KeepClosed = 0 }, "retention.closed_days of team billing falls from 200 days to 90 days"},
	"a team less":        {func(p *failures.Policy) { p.Teams = p.Teams[:1] }, `teams loses "shop"`},
	"a renamed team":     {func(p *failures.Policy) { p.Teams[0].Name, p.Teams[0].Owns = "money", "queue:billing.*  broker:main" }, ""},
	"a replaced team":    {func(p *failures.Policy) { p.Teams[1] = failures.Team{Name: "lab", Owns: "broker:lab"} }, `teams loses "shop"`},
	"a wider team":       {func(p *failures.Policy) { p.Teams[0].Owns = "broker:main" }, ""},
	"teams in another order": {
		func(p *failures.Policy) { slices.Reverse(p.Teams) },
		`the queue "billing.eu" on the broker "main" moves from team billing to team shop, so its retention.closed_days falls from 200 days to 90 days`,
	},
}

func TestWeakening_is_told_from_a_safe_change(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		must(s, s.SetPolicy(s.ctx, strictPolicy(), anna))
		s.ingestAndGroup(parked("billing.eu", timeout, noBody), parked("orders", timeout, noBody))
		for name, c := range policyChanges {
			p := strictPolicy()
			c.change(&p)
			_, err := s.CheckConfig(s.ctx, failures.ServerConfig{Policy: &p})
			var got string
			if err != nil {
				got = strings.Join(refusalOf(s, err).Changes, "; ")
				equal(s, name+", by SetPolicy", s.SetPolicy(s.ctx, p, anna).Error(), err.Error())
			}
			equal(s, name, got, c.want)
		}
		equal(s, "the policy", s.status().Policy, strictPolicy())
	})
}

func TestWeakening_is_accepted_once_and_by_its_own_code(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		must(s, s.SetPolicy(s.ctx, strictPolicy(), anna))
		weaker := strictPolicy()
		weaker.Approval = false
		weaker.AcceptWeakening = refusalOf(s, s.SetPolicy(s.ctx, weaker, ben)).Code

		other := weaker
		other.Hide.Headers = nil
		_ = refusalOf(s, s.SetPolicy(s.ctx, other, ben))

		for range 2 { // the second is a restart, or another replica
			must(s, s.SetPolicy(s.ctx, weaker, ben))
		}
		log, err := s.Audit(s.ctx, failures.AuditFilter{Actor: "ben"}, failures.Paging{})
		must(s, err)
		equal(s, "the audit log", s.auditActions(failures.AuditFilter{Actor: "ben"}), []string{"ben: weakening accepted 0", "ben: policy changed 0"})
		equal(s, "what was accepted", log.Items[1].Detail, "approval is turned off")

		must(s, s.SetPolicy(s.ctx, strictPolicy(), anna))
		_ = refusalOf(s, s.SetPolicy(s.ctx, weaker, ben))
		equal(s, "approval", s.status().Policy.Approval, true)
	})
}

func TestWeakening_spares_the_first_retention_of_an_unused_store(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		short := failures.ServerConfig{Policy: &failures.Policy{KeepClosed: day, KeepWaiting: day}}
		_, err := s.CheckConfig(s.ctx, short)
		must(s, err)
		s.ingest(parked("orders", timeout, noBody))
		_, err = s.CheckConfig(s.ctx, short)
		equal(s, "the changes", refusalOf(s, err).Changes,
			[]string{"retention.waiting_days falls from no limit to 1 day", "retention.closed_days falls from 14 days to 1 day"})
	})
}

func TestWeakening_by_giving_a_name_to_another_broker(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		b := membroker.New()
		start := func(realm, host string, p *failures.Policy) error {
			_, err := s.startServer(failures.ServerConfig{Brokers: brokerAt(realm, host, b), Policy: p}, nil)
			return err
		}
		must(s, start("amqp shop", "rabbit", nil))
		must(s, start("amqp shop", "tunnel", nil))
		_, err := s.CheckConfig(s.ctx, failures.ServerConfig{Brokers: brokerAt("amqp staging", "rabbit", b), OnlyWatches: true})
		must(s, err) // the store has never taken a message

		accepting := &failures.Policy{AcceptWeakening: refusalOf(s, start("amqp staging", "rabbit", nil)).Code}
		_ = refusalOf(s, start("amqp lab", "rabbit", accepting))
		must(s, start("amqp staging", "rabbit", accepting))
		_ = refusalOf(s, start("amqp shop", "rabbit", accepting))
	})
}

func TestWeakening_by_swapping_the_addresses_of_two_brokers(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		start := func(euHost, usHost string) error {
			brokers := slices.Concat(brokerAt("nats", euHost, membroker.New()), brokerAt("nats", usHost, membroker.New()))
			brokers[0].Name, brokers[1].Name = "eu", "us"
			_, err := s.startServer(failures.ServerConfig{Brokers: brokers}, nil)
			return err
		}
		must(s, start("shared", "shared"))
		must(s, start("shared", "shared"))
		must(s, start("paris", "ohio"))
		equal(s, "the changes", refusalOf(s, start("ohio", "paris")).Changes, []string{
			`the name "eu" now has the address of the broker "us", which would get the replays of its stored messages`,
			`the name "us" now has the address of the broker "eu", which would get the replays of its stored messages`,
		})
		_ = refusalOf(s, start("ohio", "ohio"))
		must(s, start("tunnel", "ohio"))
	})
}

func TestWeakening_is_refused_before_a_migration(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		must(s, s.SetPolicy(s.ctx, failures.Policy{Approval: true}, anna))
		must(s, s.execSQL(`UPDATE {counters} SET n = 1 WHERE name = 'version'`))
		_, err := s.startServer(failures.ServerConfig{Policy: &failures.Policy{}}, nil)
		code := refusalOf(s, err).Code
		if s.Check(s.ctx) == nil {
			s.Fatal("the store was migrated")
		}
		_, err = s.startServer(failures.ServerConfig{Policy: &failures.Policy{AcceptWeakening: code}}, nil)
		must(s, err)
		equal(s, "approval", s.status().Policy.Approval, false)
	})
}

// During a rolling deploy, a serve with the earlier file reloads for a new password.
func TestReload_with_the_same_rules_leaves_those_of_a_newer_serve(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		earlier := failures.ServerConfig{Policy: &failures.Policy{Approval: true}}
		server, err := s.startServer(earlier, nil)
		must(s, err)
		newer := failures.Policy{KeepClosed: 30 * day}
		newer.AcceptWeakening = refusalOf(s, s.SetPolicy(s.ctx, newer, anna)).Code
		must(s, s.SetPolicy(s.ctx, newer, anna))
		_, err = s.startServer(earlier, server)
		must(s, err)
		equal(s, "the policy", s.status().Policy, failures.Policy{KeepClosed: 30 * day})
	})
}

// plainNames has the kind of names that the embedded broker has.
type plainNames struct {
	*membroker.Broker
	serviceNames map[string]string
}

func (b plainNames) Traits() broker.Traits {
	traits := b.Broker.Traits()
	traits.Embedded = true
	return traits
}

func (b plainNames) Tools() broker.Tools {
	tools := b.Broker.Tools()
	tools.OtherSpellings = func(context.Context, string) ([]string, error) { return nil, nil }
	tools.ServiceNames = func() map[string]string { return b.serviceNames }
	return tools
}

// Release 0.0.10 has matched a pattern only with the stored name, and has left this memo.
func TestWeakening_by_an_upgrade_that_moves_a_queue_to_another_team(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		p := failures.Policy{Teams: []failures.Team{{Name: "billing", Owns: "queue:billing.*", KeepClosed: 2 * day}, {Name: "shop", Owns: "broker:main"}}}
		must(s, s.SetPolicy(s.ctx, p, anna))
		s.ingestAndGroup(parked("billing_invoices/billing_invoices", timeout, noBody))
		must(s, s.execSQL(`INSERT INTO {memos} VALUES ('queue names', 'main', 9000000000000000, '{"has_topics":true}')`))
		must(s, s.execSQL(`INSERT INTO {counters} VALUES ('queue names', 1)`))
		s.discard(noFilter)
		s.ageMessages(3 * day)

		c := failures.ServerConfig{Brokers: brokerAt("nats", "folder", plainNames{Broker: membroker.New()})}
		_, err := s.startServer(c, nil) // even without a file
		refusal := refusalOf(s, err)
		equal(s, "the changes", refusal.Changes, []string{`the queue "billing_invoices/billing_invoices" on the broker "main" ` +
			`may move from team shop to team billing, so its retention.closed_days falls from 14 days to 2 days`})
		must(s, s.Prune(s.ctx))
		equal(s, "messages of shop", s.count("state:all team:shop"), 1)

		c.Brokers[0].Driver = plainNames{membroker.New(), map[string]string{"billing_invoices": "billing_invoices"}}
		_, err = s.CheckConfig(s.ctx, c) // with that name, it stays with shop
		must(s, err)
		c.Brokers[0].Driver = plainNames{membroker.New(), map[string]string{"billing_invoices": "billing.invoices"}}
		_, err = s.CheckConfig(s.ctx, c)
		equal(s, "the certain changes", refusalOf(s, err).Changes, []string{strings.Replace(refusal.Changes[0], "may move", "moves", 1)})

		c.Policy = &p
		p.Teams[0].KeepClosed = 0
		_, err = s.startServer(c, nil)
		must(s, err)
		equal(s, "messages of billing", s.count("state:all team:billing queue:billing.*"), 1)
		equal(s, "messages within the pattern", (&testStore{TB: s.TB, Store: s.Within("billing.*"), ctx: s.ctx}).count("state:all"), 1)
	})
}

// Where a queue has several names, a wildcard may only hide what the exact name drops.
func TestWeakening_by_a_wildcard_for_the_name_of_a_secret_queue(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		must(s, s.SetPolicy(s.ctx, failures.Policy{SensitiveKeys: []string{"queue:auth.resets"}}, anna))
		_, err := s.CheckConfig(s.ctx, failures.ServerConfig{
			Policy: &failures.Policy{SensitiveKeys: []string{"queue:auth.*"}}, Brokers: brokerAt("nats", "folder", plainNames{Broker: membroker.New()}),
		})
		equal(s, "the changes", refusalOf(s, err).Changes, []string{`sensitive_keys loses "queue:auth.resets"`})
	})
}
