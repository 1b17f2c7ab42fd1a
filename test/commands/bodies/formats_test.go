//go:build servers

package bodies

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/rabbitmq"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/sqlite"
	"github.com/holdfast-mq/holdfast/triage"
)

var (
	seed    = flag.Uint64("seed", 1, "chooses the records and the filters")
	filters = flag.Int("filters", 60, "how many random filters to try")
)

// The truth values, so that negation is a minus, AND the minimum and OR the maximum.
const (
	no = iota - 1
	unknown
	yes
)

func truth(b bool) int {
	if b {
		return yes
	}
	return no
}

// question is a filter, with its answer worked out from the record itself.
type question struct {
	text   string
	answer func(record) int
}

func randomComparison(r *rand.Rand) question {
	like := randomRecord(r)
	operator := pick(r, "=", "!=", "<", "<=", ">", ">=")
	holds := func(order int) bool {
		return strings.IndexByte(strings.Replace(operator, "!=", "<>", 1), "<=>"[order+1]) >= 0
	}
	ask := func(path string, value any, is func(record) bool) question {
		return question{fmt.Sprintf("body.order.%s%v", path, value), func(o record) int { return truth(is(o)) }}
	}
	qty := r.IntN(4)
	return pick(r,
		ask("id"+operator, like.id, func(o record) bool { return holds(cmp.Compare(o.id, like.id)) }),
		ask("amount"+operator, float64(like.cents)/100, func(o record) bool { return holds(cmp.Compare(o.cents, like.cents)) }),
		ask("due"+operator, like.due.Format(time.DateOnly), func(o record) bool { return holds(o.due.Compare(like.due)) }),
		ask("at"+operator, like.at.In(time.FixedZone("", 3600)).Format(time.RFC3339Nano), func(o record) bool { return holds(o.at.Compare(like.at)) }),
		ask("tenant!=", cmp.Or(like.tenant, "null"), func(o record) bool { return o.tenant != like.tenant }),
		ask("tenant=", "n*", func(o record) bool { return o.tenant == "north" }),
		ask("customer=", "*", func(o record) bool { return o.customer != 0 }),
		ask("customer.id"+operator, 42, func(o record) bool { return o.customer != 0 && holds(cmp.Compare(o.customer, 42)) }),
		ask("paid=", like.paid, func(o record) bool { return o.paid == like.paid }),
		ask("state!=", like.state, func(o record) bool { return o.state != like.state }),
		ask("lines.qty=", qty, func(o record) bool { return slices.Contains(o.lines, qty) }),
		ask("lines.0.qty"+operator, qty, func(o record) bool { return len(o.lines) > 0 && holds(cmp.Compare(o.lines[0], qty)) }),
		question{"body.order.customer=42", func(o record) int { return min(unknown, truth(o.customer != 0)) }},
		question{"paid=true", func(o record) int { return truth(o.paid) }},
		question{like.state, func(o record) int { return truth(o.state == like.state) }},
	)
}

func randomQuestion(r *rand.Rand, depth int) question {
	if depth == 0 {
		return randomComparison(r)
	}
	a, b := randomQuestion(r, depth-1), randomQuestion(r, depth-1)
	return pick(r, a,
		question{"NOT " + a.text, func(o record) int { return -a.answer(o) }},
		question{"(" + a.text + " " + b.text + ")", func(o record) int { return min(a.answer(o), b.answer(o)) }},
		question{"(" + a.text + " OR " + b.text + ")", func(o record) int { return max(a.answer(o), b.answer(o)) }},
	)
}

// sample has each record in each format, and one body that nobody can read.
type sample struct {
	random   *rand.Rand
	records  map[string]record // by message id
	messages []*broker.Message
}

func newSample(t *testing.T) sample {
	t.Log("seed", *seed)
	s := sample{random: rand.New(rand.NewPCG(*seed, 0)), records: map[string]record{}}
	formats := loadFormats(t)
	for i := range 20 {
		o := randomRecord(s.random)
		for _, f := range formats {
			body, err := f.write(o)
			must(t, err)
			id := fmt.Sprint(f.name, "-", i)
			s.records[id] = o
			s.messages = append(s.messages, &broker.Message{ID: id, ContentType: f.contentType, Body: body, Formats: f.schemas})
		}
	}
	s.messages = append(s.messages, &broker.Message{ID: "broken", Body: []byte("\x1f\x8b\x08")})
	return s
}

type finder func(text string) (ids []string, left triage.Unchecked)

func (s sample) check(t *testing.T, q question, find finder) {
	t.Helper()
	ids := map[int][]string{unknown: {"broken"}}
	for _, id := range slices.Sorted(maps.Keys(s.records)) {
		answer := q.answer(s.records[id])
		ids[answer] = append(ids[answer], id)
	}
	got, left := find(q.text)
	slices.Sort(got)
	if !slices.Equal(got, ids[yes]) || left.Count != len(ids[unknown]) || !strings.Contains(left.Cause, "gzip") {
		t.Fatalf("%s\nselects %v, and %s\nwant    %v, and %d", q.text, got, left, ids[yes], len(ids[unknown]))
	}
}

func (s sample) checkRandom(t *testing.T, find finder) {
	for i := range *filters {
		s.check(t, randomQuestion(s.random, i%4), find)
	}
}

func TestFormats_select_alike_on_the_broker(t *testing.T) {
	url := testenv.Need(t, "rabbitmq4").VHost(t)
	s := newSample(t)
	conn, err := amqp.Dial(url)
	must(t, err)
	defer conn.Close()
	channel, err := conn.Channel()
	must(t, err)
	_, err = channel.QueueDeclare("dead", true, false, false, false, nil)
	must(t, err)
	for _, m := range s.messages {
		must(t, channel.Publish("", "dead", true, false, amqp.Publishing{MessageId: m.ID, ContentType: m.ContentType, Body: m.Body}))
	}
	b, err := rabbitmq.Open(t.Context(), rabbitmq.Config{URL: url})
	must(t, err)
	defer b.Close()
	b.UseFormats(s.messages[0].Formats)
	s.checkRandom(t, func(text string) (ids []string, _ triage.Unchecked) {
		testenv.Eventually(t, time.Minute, "all messages wait", func() bool {
			depth, err := b.Depth(t.Context(), "dead")
			return err == nil && depth.Messages == len(s.messages)
		})
		outcome, err := triage.List(t.Context(), b, triage.Place{Queue: "dead"}, triage.ListOptions{Select: selection(t, text)}, func(m *broker.Stored) error {
			ids = append(ids, m.Message.ID)
			return nil
		})
		must(t, err)
		return ids, outcome.Unchecked
	})
}

var anna = failures.Act{By: "anna", Why: "a test"}

func storeWith(t *testing.T, messages ...*broker.Message) (*failures.Store, finder) {
	db, err := sqlite.Open(t.Context(), sqlite.Config{Path: filepath.Join(t.TempDir(), "store.db")})
	must(t, err)
	t.Cleanup(db.Close)
	store := failures.New(db).WithFormats(messages[0].Formats)
	must(t, store.Migrate(t.Context()))
	in, err := store.Intake(t.Context(), "main", "dead")
	must(t, err)
	var all []*broker.Stored
	for _, m := range messages {
		all = append(all, &broker.Stored{Message: m, Queue: "dead"})
	}
	must(t, in.Keep(t.Context(), all))
	must(t, store.CatchUp(t.Context()))
	return store, func(text string) (ids []string, _ triage.Unchecked) {
		found, err := store.Messages.Search(t.Context(), failures.Filter(text), failures.Paging{Size: 1000})
		must(t, err)
		for _, m := range found.Items {
			ids = append(ids, m.ID)
		}
		return ids, found.Unchecked
	}
}

func TestFormats_select_alike_in_the_store(t *testing.T) {
	s := newSample(t)
	_, find := storeWith(t, s.messages...)
	s.checkRandom(t, find)
}

func TestFormats_are_erased_alike(t *testing.T) {
	s := newSample(t)
	store, _ := storeWith(t, s.messages...)
	s.check(t, question{"42", func(o record) int { return truth(o.customer == 42) }}, func(value string) (ids []string, _ triage.Unchecked) {
		e, err := store.Erase(t.Context(), failures.ErasureRequest{Field: "body.order.customer.id", Value: value}, "", anna)
		wantIncompleteIf(t, e.Unreadable > 0, err)
		for _, number := range e.Messages {
			ids = append(ids, s.messages[number-1].ID)
		}
		return ids, triage.Unchecked{Count: int(e.Unreadable), Cause: e.UnreadableCause}
	})
}

func TestFormats_keep_their_former_paths(t *testing.T) {
	const avro, protobuf, xml = 1, 2, 4
	formats := loadFormats(t)
	o := record{tenant: "north", customer: 4242, cents: 777700, state: "NEW", due: time.Unix(0, 0), at: time.Unix(0, 0)}
	for _, c := range []struct {
		format                     int
		former, plain, hide, value string
	}{
		{avro, "tenant.string", "tenant", "tenant.string", "north"},
		{avro, "customer.shop.Customer.id", "customer.id", "shop.Customer.id", "4242"},
		{protobuf, "amount.units", "amount", "units", "7777"},
		{xml, `amount."#text"`, "amount", "amount", "7777.00"},
	} {
		body, err := formats[c.format].write(o)
		must(t, err)
		store, find := storeWith(t, &broker.Message{ID: "m", ContentType: formats[c.format].contentType, Body: body, Formats: formats[c.format].schemas})
		for _, hidden := range []bool{false, true} {
			rows, _, err := store.Messages.Sample(t.Context(), "")
			must(t, err)
			for _, path := range []string{"body.order." + c.former, "body.order." + c.plain} {
				selected, _ := find(path + "=" + c.value)
				others, _ := find("NOT " + path + "=" + c.value)
				if cell := columns.Cell(rows[1], path); (len(selected) == 0) != hidden || len(others) > 0 || (cell != c.value) != hidden {
					t.Errorf("hidden %v: %s is %q and selects %v, and its negation %v", hidden, path, cell, selected, others)
				}
			}
			if strings.Contains(fmt.Sprint(rows), c.value) == hidden {
				t.Errorf("hidden %v: %v", hidden, rows)
			}
			must(t, store.SetPolicy(t.Context(), failures.Policy{Hide: failures.Hiding{Fields: []string{c.hide}}}, anna))
		}
	}
}

func TestFormats_hide_a_field_that_the_schema_lacks(t *testing.T) {
	protobuf := loadFormats(t)[2]
	body, err := protobuf.write(record{tenant: "north", state: "NEW"})
	must(t, err)
	m := &broker.Message{ContentType: protobuf.contentType, Body: append(body, "\x7a\x044111"...), Formats: protobuf.schemas}
	shown, _ := failures.Hiding{Fields: []string{"card"}}.Apply(&broker.Stored{Message: m})
	if text := string(shown.Message.Body); strings.Contains(text, "4111") || !strings.Contains(text, "north") {
		t.Error(text)
	}
}
