package webhook

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/failures"
)

type received struct {
	header http.Header
	body   []byte
}

// deliver posts events to a receiver on this machine.
func deliver(t *testing.T, h Hook, events ...failures.Notification) (all []received) {
	t.Helper()
	mock := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		all = append(all, received{r.Header, body})
	}))
	defer mock.Close()
	h.URL = mock.URL
	must(t, h.Notify(t.Context(), failures.Digest{Events: events}))
	return all
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestARequestHasTheSameIDWhenItIsSentAgain(t *testing.T) {
	idOf := func(event string) string {
		return deliver(t, Hook{Secret: "key"}, failures.Notification{ID: event})[0].header.Get("Webhook-Id")
	}
	if id := idOf("a"); id != idOf("a") || id == idOf("b") {
		t.Error("the id does not follow the events")
	}
}

func TestAChatGetsEveryEventWithinItsLimit(t *testing.T) {
	var events []failures.Notification
	for i := range 20 {
		events = append(events, failures.Notification{Text: fmt.Sprintf("event %d: <users/all> <!channel>\n%s", i, strings.Repeat("&", 600))})
	}
	for format, fields := range map[string]int{formatSlack: 4, formatGoogleChat: 1, formatTeams: 8} {
		var lines []string
		for _, r := range deliver(t, Hook{Format: format}, events...) {
			var body object
			must(t, json.Unmarshal(r.body, &body))
			text := fmt.Sprint(body["text"])
			if len(r.body) > 28_000 || len(body) != fields || strings.Contains(text, "<") {
				t.Errorf("%s gets %d bytes in %d fields: %.80s", format, len(r.body), len(body), text)
			}
			lines = append(lines, strings.Split(text, "\n")...)
		}
		if len(lines) != len(events) || !strings.HasPrefix(lines[19], "event 19") {
			t.Errorf("%s gets %d lines", format, len(lines))
		}
	}
}

func TestPagerDutyResolvesTheAlertOfTheSameIncident(t *testing.T) {
	long := strings.Repeat("é", 900)
	var actions, keys []string
	for _, r := range deliver(t, Hook{RoutingKey: "key"},
		failures.Notification{ID: "1", Kind: "stalled", Incident: long, Text: long},
		failures.Notification{ID: "2", Kind: "new", Incident: "other"},
		failures.Notification{ID: "3", Kind: "plan_finished"},
		failures.Notification{ID: "4", Kind: "over", Incident: long},
	) {
		var event struct {
			Action  string `json:"event_action"`
			Key     string `json:"dedup_key"`
			Payload struct{ Summary string }
		}
		must(t, json.Unmarshal(r.body, &event))
		if len(event.Key) > 255 || len(event.Payload.Summary) > 1024 {
			t.Errorf("too long: %+v", event)
		}
		actions = append(actions, event.Action)
		keys = append(keys, event.Key)
	}
	if fmt.Sprint(actions) != "[trigger trigger resolve]" || keys[0] != keys[2] || keys[0] == keys[1] {
		t.Errorf("%v of %v", actions, keys)
	}
}

// These addresses are only parsed.
func TestTheHostChoosesTheFormat(t *testing.T) {
	for address, want := range map[string]string{
		"hooks.slack.com/services/x": formatSlack, "hooks.slack.com/triggers/x": formatJSON, "chat.googleapis.com/v1/spaces/x": formatGoogleChat,
		"x.westus.logic.azure.com:443/workflows/x": formatTeams, "x.environment.api.powerplatform.com/x": formatTeams,
		"events.eu.pagerduty.com/v2/enqueue": formatPagerDuty, "chat.googleapis.com.example/x": formatJSON,
	} {
		if got := (Hook{URL: "https://" + address}).format(); got != want {
			t.Errorf("%s has the format %s", address, got)
		}
	}
}

func TestAHookThatCannotWorkIsRefused(t *testing.T) {
	for _, h := range []Hook{{Format: "irc"}, {Format: formatPagerDuty}, {Format: formatSlack, RoutingKey: "s3cret"}} {
		h.URL = "http://127.0.0.1/s3cret"
		if err := h.Check(); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%+v: %v", h, err)
		}
	}
}
