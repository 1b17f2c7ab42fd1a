package cli

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/triage"
)

// celeryEnvelope was written by Celery 5.7.0, and encoded as for SQS.
func celeryEnvelope(t *testing.T) []byte {
	t.Helper()
	body, err := os.ReadFile("testdata/celery_envelope.txt")
	if err != nil {
		t.Fatal(err)
	}
	return body
}

// fakeWithLetter has one message of another library in the queue "dead".
func fakeWithLetter(t *testing.T, headers map[string]any, body []byte) *fake {
	t.Helper()
	f := newFake(t)
	f.DeclareQueue("dead")
	f.Bind(membroker.Exchange, "dead", "dead")
	if err := f.Publish(t.Context(), broker.Target{Exchange: membroker.Exchange, Key: "dead"}, &broker.Message{Headers: headers, Body: body}); err != nil {
		t.Fatal(err)
	}
	return f
}

func (f *fake) hideCards() {
	f.t.Helper()
	config := filepath.Join(f.t.TempDir(), "serve.yaml")
	if err := os.WriteFile(config, []byte("hide: {fields: [card]}"), 0o600); err != nil {
		f.t.Fatal(err)
	}
	vars := map[string]string{"HOLDFAST_BROKER": f.env.Getenv("HOLDFAST_BROKER"), "HOLDFAST_CONFIG": config}
	f.env.Getenv = func(name string) string { return vars[name] }
}

func TestLetter_has_its_binary_numbers_decoded(t *testing.T) {
	t.Parallel()
	f := fakeWithLetter(t, map[string]any{"x-original-offset": []byte("\x00\x00\x00\x00\x00\x00\x00<"), "digest": "\x00\x00\x00<"}, nil)
	f.want(f.run("show", "--from", "dead", "#1"), cmdutil.ExitOK, "x-original-offset: 60", `digest: \x00`)
	f.want(f.run("parked", "--from", "dead", "header.x-original-offset>=60"), cmdutil.ExitOK, "dead: 1 message\n")
	f.want(f.run("peek", "--from", "dead", "--header", "x-original-offset=60", "--columns", "header.x-original-offset"), cmdutil.ExitOK, " 60", "1 of 1")
}

func TestLetter_in_Celerys_envelope_is_a_task(t *testing.T) {
	t.Parallel()
	f := fakeWithLetter(t, nil, celeryEnvelope(t))
	f.want(f.run("parked", "--from", "dead", "type:shop.thumbnail header.retries=2"), cmdutil.ExitOK, "of type shop.thumbnail")
	f.want(f.run("show", "--from", "dead", "#1"), cmdutil.ExitOK, "task-7", "library      Celery", "after 3 attempts", "retries: 2")
	f.hideCards()
	f.want(f.run("show", "--from", "dead", "#1"), cmdutil.ExitOK, "kwargsrepr: (hidden)")
}

func TestLetter_in_Celerys_envelope_keeps_its_group_id_and_gets_all_attempts(t *testing.T) {
	t.Parallel()
	m := &broker.Stored{DeadLettered: "maxReceiveCount", Message: &broker.Message{Origin: broker.Origin{Queue: "tasks"}}}
	former := fingerprint.ID(triage.Failure(m))
	m.Message.Body = celeryEnvelope(t)
	if !fingerprint.Selects([]string{former}, triage.Failure(m)) || triage.Republisher(m) != "" {
		t.Errorf("its failure is %q, and its republisher %q", triage.Failure(m), triage.Republisher(m))
	}
	was, _ := base64.StdEncoding.DecodeString(string(m.Message.Body))
	fresh, _ := base64.StdEncoding.DecodeString(string(m.FreshBody()))
	want := regexp.MustCompile(`"(retries|expires)": [^,]*,| `).ReplaceAllString(string(was), "")
	if got := strings.ReplaceAll(string(fresh), " ", ""); got != want {
		t.Errorf("a replay sends %s, want %s", got, want)
	}
}

func TestLetter_without_an_error_or_a_body_names_the_setting(t *testing.T) {
	t.Parallel()
	for setting, headers := range map[string]map[string]any{
		"includeStackTrace(true)":                   {"x-exception-message": "Failed to convert Message content"},
		"errors.deadletterqueue.copy.record.enable": {"__dlq.errors.topic": "orders", "__dlq.errors.message": "rejected"},
		"RepublishMessageRecoverer":                 {"x-death": []any{}, "__TypeId__": "shop.Order"},
		"the consumer's log":                        {"x-death": []any{}},
		"keep-your-library.md#plain-clients":        {"x-death": []any{}},
		"reference/libraries.md#if-the-error":       {},
		"result_backend":                            {"task": "charge", "lang": "py"},
	} {
		groups := triage.Groups{}
		groups.Add(&broker.Stored{DeadLettered: "rejected", Message: &broker.Message{Headers: headers}})
		if hint := groups.Sorted()[0].Hint; !strings.Contains(hint, setting) {
			t.Errorf("the hint %q lacks %s", hint, setting)
		}
	}
}

func TestLetter_has_the_time_of_its_first_death(t *testing.T) {
	t.Parallel()
	f := fakeWithLetter(t, map[string]any{"x-death": []any{map[string]any{"queue": "orders", "reason": "rejected", "count": int64(12), "time": now}}}, nil)
	f.want(f.run("peek", "--from", "dead"), cmdutil.ExitOK, "12 times, first ")
}

func TestParked_prints_only_groups_with_a_masked_example(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.hideCards()
	for i := range 2 {
		f.park("orders.parked", fmt.Sprint("capture-", i), func(c *broker.Capture, m *broker.Message) {
			c.Error = fmt.Sprintf("AssertionError: %d != 'swordfish%[1]d'", i)
			m.Body = fmt.Appendf(nil, `{"card":"swordfish%d"}`, i)
		})
	}
	f.want(f.run("parked", "orders"), cmdutil.ExitOK, "for example: AssertionError: 0 != '(hidden)'")
	r := f.run("parked", "orders", "--messages=false", "--output", "json")
	f.want(r, cmdutil.ExitOK, `"type":"group"`, `"example":"AssertionError: 0 != '(hidden)'"`)
	if strings.Contains(r.out, `"type":"message"`) || strings.Contains(r.out, `"type":"summary"`) {
		t.Errorf("it prints more than groups: %s", r.out)
	}
}
