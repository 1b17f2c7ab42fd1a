package triage_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/triage"
)

var update = flag.Bool("update", false, "write the golden files anew")

// brokerHeaderPattern are the dead letters of a library, as a broker handed them out.
func brokerHeaderPattern(t *testing.T, library string) (all []*broker.Stored) {
	t.Helper()
	content, err := os.ReadFile("testdata/foreign/" + library + ".json")
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Messages []struct {
			Queue      string
			Exchange   string
			Key        string `json:"routing_key"`
			Body       []byte `json:"body_base64"`
			Headers    map[string]value
			Properties struct {
				MessageID     string `json:"message_id"`
				CorrelationID string `json:"correlation_id"`
			}
		}
	}
	if err := json.Unmarshal(content, &file); err != nil {
		t.Fatal(err)
	}
	for i, r := range file.Messages {
		m := &broker.Stored{Queue: r.Queue, Position: i, Message: &broker.Message{
			ID: r.Properties.MessageID, CorrelationID: r.Properties.CorrelationID, Body: r.Body, Headers: map[string]any{},
			Origin: broker.Origin{Exchange: r.Exchange, Key: r.Key, Queue: r.Queue},
		}}
		for name, v := range r.Headers {
			m.Message.Headers[name] = v.plain(t)
		}
		if deaths := triage.Deaths(m); len(deaths) > 0 {
			d := deaths[0]
			m.DeadLettered, m.Message.Origin = d.Reason, broker.Origin{Exchange: d.Exchange, Key: d.Keys[0], Queue: d.Queue}
		}
		all = append(all, m)
	}
	return all
}

// value is one of AMQP, with its type.
type value struct {
	Type  string
	Value json.RawMessage
}

// UnmarshalJSON also accepts a string without a type.
func (v *value) UnmarshalJSON(text []byte) error {
	if text[0] == '"' {
		v.Value = slices.Clone(text)
		return nil
	}
	type whole value
	return json.Unmarshal(text, (*whole)(v))
}

func (v value) plain(t *testing.T) any {
	t.Helper()
	read := func(into any) {
		if err := json.Unmarshal(v.Value, into); err != nil {
			t.Fatal(err)
		}
	}
	switch v.Type {
	case "table":
		var in map[string]value
		read(&in)
		out := table{}
		for name, v := range in {
			out[name] = v.plain(t)
		}
		return out
	case "array":
		var in []value
		read(&in)
		out := make([]any, len(in))
		for i, v := range in {
			out[i] = v.plain(t)
		}
		return out
	case "timestamp":
		var at time.Time
		read(&at)
		return at
	case "int8", "int32", "int64":
		var n int64
		read(&n)
		return n
	default:
		var out any
		read(&out)
		return out
	}
}

// TestForeign_dead_letters compares what we read of each library's messages, and what a
// replay makes of them, with that library's golden file.
func TestForeign_dead_letters(t *testing.T) {
	t.Parallel()
	files, _ := filepath.Glob("testdata/foreign/*.json")
	for _, file := range files {
		stem := strings.TrimSuffix(file, ".json")
		t.Run(filepath.Base(stem), func(t *testing.T) {
			var all []string
			for _, m := range brokerHeaderPattern(t, filepath.Base(stem)) {
				got := describeMessage(m)
				all = append(all, got)
				for name, v := range m.Message.Headers {
					m.Message.Headers[name] = typed.Plain(v)
				}
				if again := describeMessage(m); again != got {
					t.Errorf("a second look, with plain maps:\n%s", again)
				}
				e := triage.NewEntry(m, triage.Detail{})
				s := triage.Selection{Groups: []string{e.Group}, Error: strings.ToUpper(e.Error), IDs: strings.Fields(triage.Name(m))}
				if !s.Match(m, time.Now()) {
					t.Errorf("message %d is not found by %+v", e.Position, s)
				}
			}
			golden(t, stem+".golden", strings.Join(all, "\n"))
		})
	}
}

func golden(t *testing.T, file, got string) {
	t.Helper()
	if *update {
		if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(file); err != nil || got != string(want) {
		t.Errorf("%s (-update writes it): %v\ngot:\n%s\nwant:\n%s", file, err, got, want)
	}
}

func describeMessage(m *broker.Stored) string {
	var out strings.Builder
	line := func(name string, v any) {
		if v != "" && v != 0 && v != false && v != (time.Time{}) {
			fmt.Fprintf(&out, "%-14s %+v\n", name, v)
		}
	}
	e := triage.NewEntry(m, triage.Detail{})
	line("waits in", e.Queue)
	line("library", e.Library)
	line("name", triage.Name(m))
	line("task", e.Task)
	line("attempts", e.Attempt)
	line("group", fingerprint.Title(triage.Failure(m)))
	line("type", e.ErrorType)
	line("cause", e.Cause)
	line("failed", e.FailedAt)
	line("host", e.Host)
	line("release", e.Release)
	line("deleted by", e.DeletedBy)
	line("origin", triage.Origin(m))
	line("hearsay", e.OriginHearsay)
	line("queue hearsay", e.QueueHearsay)
	if a, why := (triage.ReplayOptions{AcceptOrigin: true}).Copy(m); why != nil {
		line("refused", why)
	} else {
		line("replayed to", struct{ Queue, Exchange, Key string }{a.Target.Queue, a.Target.Exchange, a.Target.Key})
		line("direct", a.Target.Direct)
	}
	fresh := maps.Clone(m.Message.Headers)
	broker.Renew(m.Message, fresh)
	for _, name := range slices.Sorted(maps.Keys(m.Message.Headers)) {
		if v, kept := fresh[name]; !kept || broker.FailureField(name) {
			line("without", name)
		} else if now := triage.Text(v); now != triage.Text(m.Message.Headers[name]) {
			line("with", name+" "+now)
		}
	}
	if body := m.FreshBody(); !slices.Equal(body, m.Message.Body) {
		line("with body", string(body))
	}
	return out.String()
}

func TestForeign_headers_do_not_choose_where_a_replay_goes(t *testing.T) {
	t.Parallel()
	type h = map[string]any
	const failedQ = "NServiceBus.FailedQ"
	for name, tc := range map[string]struct {
		place, diedIn, reason string
		headers               h
		capture               *broker.Capture
		options               triage.ReplayOptions
		want                  string // queue and key; empty if it is refused
	}{
		"the_place_agrees":   {place: "orders_error", headers: h{failedQ: "orders"}, want: "orders orders"},
		"the_place_differs":  {place: "orders_error", headers: h{"MT-Reason": "fault", "MT-Fault-InputAddress": "rabbitmq://b/admin"}},
		"a_shared_place":     {place: "error", headers: h{failedQ: "admin"}},
		"accepted":           {place: "error", headers: h{failedQ: "admin"}, options: triage.ReplayOptions{AcceptOrigin: true}, want: "admin admin"},
		"named":              {place: "error", headers: h{failedQ: "admin"}, options: triage.ReplayOptions{Queue: "admin"}, want: "admin admin"},
		"another_is_named":   {place: "error", headers: h{failedQ: "admin"}, options: triage.ReplayOptions{Named: []string{"orders"}}},
		"to_its_origin":      {place: "orders_error", headers: h{failedQ: "orders"}, options: triage.ReplayOptions{Route: triage.RouteOrigin}},
		"its_own_place":      {place: "error", headers: h{failedQ: "error"}, options: triage.ReplayOptions{AcceptOrigin: true}},
		"too_long_a_key":     {place: "orders_error", headers: h{"x-comq-queue": "orders", "x-comq-key": strings.Repeat("k", 256)}},
		"two_libraries":      {place: "admin_error", headers: h{"MT-Reason": "fault", failedQ: "orders"}},
		"parked_by_holdfast": {place: "admin_error", capture: newCapture("x"), headers: h{failedQ: "admin"}, want: "orders orders.created"},
		"the_broker_agrees": {
			place: "dead", diedIn: "orders", reason: "rejected", headers: h{"x-comq-queue": "orders", "x-comq-key": "admin"}, want: "orders orders",
		},
		"the_broker_differs": {place: "admin_error", diedIn: "orders", reason: "expired", headers: h{failedQ: "admin"}},
		"a_death_that_a_library_has_copied": {
			place: "errors", diedIn: "admin", reason: "rejected", headers: h{"x-original-exchange": "shop", "x-original-routingKey": "k"},
		},
		"such_a_death_that_makes_the_driver_believe_a_capture": {
			place: "error", capture: newCapture("x"), headers: h{failedQ: "bills", "x-death": []any{}},
		},
		"such_a_death_with_a_false_witness": {
			place: "errors", diedIn: "admin", reason: "rejected", headers: h{failedQ: "admin", "x-original-routingKey": "orders"},
		},
		"a_key_that_rascal_may_have_recorded": {
			place: "dead", diedIn: "orders", reason: "rejected", want: "orders orders",
			headers: h{"rascal": h{"originalQueue": "orders", "originalExchange": "shop", "originalRoutingKey": "admin"}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := &broker.Stored{Queue: tc.place, DeadLettered: tc.reason, Capture: tc.capture, Message: &broker.Message{
				Headers: tc.headers, Origin: broker.Origin{Queue: tc.diedIn, Key: tc.diedIn},
			}}
			if tc.capture != nil {
				m.Message.Origin = tc.capture.Origin
			}
			a, why := tc.options.Copy(m)
			if got := strings.TrimSpace(a.Target.Queue + " " + a.Target.Key); got != tc.want || (why == nil) != (got != "") {
				t.Errorf("it goes to %q, want %q; refusal: %v", got, tc.want, why)
			}
		})
	}
}

func TestForeign_time_in_the_future_is_ignored(t *testing.T) {
	t.Parallel()
	m := &broker.Stored{Message: &broker.Message{Headers: map[string]any{"MT-Reason": "fault", "MT-Fault-Timestamp": "9999-01-01T00:00:00Z"}}}
	if at := triage.FailedAt(m); !at.IsZero() {
		t.Errorf("it failed at %v", at)
	}
}

func TestForeign_body_stays_if_Holdfast_parked_it(t *testing.T) {
	t.Parallel()
	m := brokerHeaderPattern(t, "dramatiq")[1]
	if m.Capture = newCapture("x"); !slices.Equal(m.FreshBody(), m.Message.Body) {
		t.Errorf("the body became %s", m.FreshBody())
	}
}
