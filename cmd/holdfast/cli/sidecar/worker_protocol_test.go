package sidecar

import (
	"encoding/json"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast"
)

func TestLine_describes_the_message(t *testing.T) {
	const want = `{"id":"A","body":"dGhlIGJvZHk=","attempt":2,"try":1,"lap":3,"redelivered":true,"queue":"orders",` +
		`"headers":{"b ad":"x","bad":"a\nb","n":"7","tenant":"acme","umlaut":"ä"},` +
		`"typed_headers":{"n":"{\"type\":\"int32\",\"value\":7}"},"exchange":"shop","key":"orders.created",` +
		`"message_id":"m-1","correlation_id":"c-1","content_type":"application/json","inbox_type":"orders.created"}` + "\n"
	if got := string(joinLine([][]byte{newWorkerRequest("A", message()).encode()}, false)); got != want {
		t.Errorf("got  %swant %s", got, want)
	}
	if got := string(joinLine([][]byte{newWorkerRequest("A", &holdfast.Message{}).encode()}, true)); !strings.HasPrefix(got, `[{"id":"A","body":"",`) {
		t.Errorf("an empty message in a batch: %s", got)
	}
}

func TestLine_of_a_second_try_is_redelivered(t *testing.T) {
	for try, want := range map[int]bool{1: false, 2: true} {
		if got := newWorkerRequest("A", &holdfast.Message{Attempt: 1, Try: try}).Redelivered; got != want {
			t.Errorf("try %d: redelivered is %v", try, got)
		}
	}
}

func TestLine_has_every_field_on_the_page(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/formats.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range []reflect.Type{reflect.TypeFor[workerRequest](), reflect.TypeFor[workerResponse]()} {
		for _, field := range reflect.VisibleFields(kind) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			if name != "" && !strings.Contains(string(page), "`"+name+"`") && !strings.Contains(string(page), `"`+name+`":`) {
				t.Errorf("docs/reference/formats.md lacks %s", name)
			}
		}
	}
}

var answers = map[string]string{
	`{"verdict":"done"}`:                  "done",
	`{"verdict":"done","error":null}`:     "done",
	`{"verdict":"done","later":1}` + "\r": "done",
	`{"verdict":"retry"}`:                 "retry",
	`{"verdict":"retry","after":1.5}`:     "retry after 1.5s",
	`{"verdict":"retry","after":1e300}`:   "retry after 24h0m0s",
	`{"verdict":"retry","after":-1e300}`:  "retry",
	`{"verdict":"hold"}`:                  "hold",
	`{"verdict":"park"}`:                  "park",
	`{"verdict":"malformed"}`:             "malformed",
	`{"verdict":"discard"}`:               "discard",
	`{"verdict":"ok"}`:                    "retry",
	`{"verdict":"suspect"}`:               "retry",
	`{"verdict":"done","reply":"4 2"}`:    "retry",
	`{"verdict":"discard","error":{}}`:    "retry",
}

func TestAnswer_maps_to_a_verdict(t *testing.T) {
	for line, want := range answers {
		a := parseResponse([]byte(line))
		if _, err := a.result(message(), true); verdictOf(err) != want {
			t.Errorf("%s: %s (%v), want %s", line, verdictOf(err), err, want)
		}
	}
}

// Each byte of a plain verdict is replaced by every other, and has every other put before it.
func TestAnswer_that_skips_the_decoder_means_the_same(t *testing.T) {
	for _, plain := range []string{`{"id":"A7","verdict":"done"}`, `{"id": "A7", "verdict": "done"}`} {
		if id, ok := cutPlainDone([]byte(plain)); !ok || string(id) != "A7" {
			t.Errorf("%s: %q, %v", plain, id, ok)
		}
		for i := range len(plain) + 1 {
			for b := range 256 {
				for _, rest := range []string{plain[i:], plain[min(i+1, len(plain)):], ""} {
					line := append(append([]byte(plain[:i]), byte(b)), rest...)
					if got, want := parseResponse(line), decodeResponse(line); !reflect.DeepEqual(got, want) {
						t.Fatalf("%q: %+v, want %+v", line, got, want)
					}
				}
			}
		}
	}
}

// FuzzAnswer checks that only valid JSON can finish a message, and that no error outgrows a capture.
func FuzzAnswer(f *testing.F) {
	for line := range answers {
		f.Add([]byte(line))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		a := parseResponse(line)
		if _, err := a.result(message(), true); err == nil && !json.Valid(line) || err != nil && a.parseErr == nil && len(err.Error()) > 2048 {
			t.Errorf("%q: %v", line, err)
		}
	})
}

func TestResponse_a_refusal_of_the_handlers_own_request_is_busy(t *testing.T) {
	for line, want := range map[string]verdict{
		`{"verdict":"retry","http":{"status":429,"retry_after":"30"}}`: "busy after 30s",
		`{"verdict":"retry","http":{"status":503}}`:                    busy,
		`{"verdict":"retry","http":{"status":404}}`:                    retry,
		`{"verdict":"retry","http":{"status":200}}`:                    retry,
		`{"verdict":"park","http":{"status":429}}`:                     park,
	} {
		resp := parseResponse([]byte(line))
		if _, err := resp.result(message(), false); verdictOf(err) != string(want) {
			t.Errorf("%s: %v", line, err)
		}
	}
}
