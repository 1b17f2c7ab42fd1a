package sidecar

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast"
)

func TestTypedHeadersReachTheService(t *testing.T) {
	type decimal struct {
		Scale uint8
		Value int32
	}
	got := headersOf(&holdfast.Message{Headers: map[string]any{
		"tenant": json.Number("42"), "price": decimal{2, 150}, "tags": []string{"a", "b"}, "user": map[string]any{"id": 7},
		"binary": []byte{0xff}, "stack": []any{strings.Repeat("x", 9000)}, "x-death": []any{1}, "void": nil,
	}}, anyText)
	want := []metadataField{{"binary", "base64:/w=="}, {"price", "1.50"}, {"tags", `["a","b"]`}, {"tenant", "42"}, {"user", `{"id":7}`}}
	if !slices.Equal(got, want) {
		t.Errorf("got %.40q, want %q", got, want)
	}
}

func TestBinaryHeadersReachEachKindOfHandler(t *testing.T) {
	m := &holdfast.Message{Headers: map[string]any{"schema": []byte{0, 0, 0, 7}, "uuid": []byte{0xff}, "version": "\t", "dump": make([]byte, 9000)}}
	h := http.Header{}
	setHeaders(h, m)
	if h.Get("Holdfast-Header-Schema") != "base64:AAAABw==" || h.Get("Holdfast-Header-Uuid") != "base64:/w==" || h.Get("Holdfast-Header-Dump") != "" {
		t.Errorf("HTTP gets %.40q", h)
	}
	if got := h.Get("Holdfast-Header-Version"); got != "base64:CQ==" {
		t.Errorf("HTTP gets the byte 9 as %q", got)
	}
	if got := messageEnv(m); !slices.Contains(got, "HOLDFAST_HEADER_SCHEMA=base64:AAAABw==") {
		t.Errorf("a command gets %.60q", got)
	}
	if got := newWorkerRequest("1", m).Headers; got["uuid"] != "base64:/w==" || got["schema"] != "\x00\x00\x00\x07" {
		t.Errorf("a worker gets %.40q", got)
	}
}

func TestTheTokenIsSentAndNeverRecorded(t *testing.T) {
	const token = "0123456789abcdef"
	handle := serve(t, HTTPConfig{Token: token}, func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, "you sent "+r.Header.Get("Holdfast-Token"), http.StatusInternalServerError)
	})
	if _, err := handle(t.Context(), message()); !strings.Contains(fmt.Sprint(err), "you sent [hidden]") {
		t.Errorf("got %v", err)
	}
	for _, bad := range []string{"short", token + "\nmore"} {
		if _, err := HTTP(HTTPConfig{URL: "http://127.0.0.1/", Token: bad}); err == nil || strings.Contains(err.Error(), bad) {
			t.Errorf("the token %q gives %v", bad, err)
		}
	}
}

func TestATombstoneDiffersFromAnEmptyBody(t *testing.T) {
	for want, headers := range map[bool]map[string]any{false: nil, true: {"x-holdfast-record-tombstone": "true"}} {
		m := &holdfast.Message{Headers: headers}
		if got := metadataOf(m); slices.Contains(got, metadataField{"Tombstone", "true"}) != want {
			t.Errorf("%v gives %v", headers, got)
		}
		if line := newWorkerRequest("1", m).encode(); strings.Contains(string(line), `"tombstone":true`) != want {
			t.Errorf("%v gives %s", headers, line)
		}
	}
}

func TestEachHandlerGetsTheIDOfTheInbox(t *testing.T) {
	for want, m := range map[string]*holdfast.Message{
		"own":       {ID: "own"},
		"watermill": {Headers: map[string]any{"_watermill_message_uuid": "watermill"}},
		`"/shop" 1`: {ID: "p", Headers: map[string]any{"x-holdfast-record-position": "p", "ce_id": "1", "ce_source": "/shop"}},
		`"/shop" 2`: {Body: []byte(`{"specversion":"1.0","id":"2","source":"/shop","type":"paid"}`)},
	} {
		h := http.Header{}
		setHeaders(h, m)
		if got := h.Get("Holdfast-Message-Id"); got != want {
			t.Errorf("HTTP gets %q, want %q", got, want)
		}
		if got := messageEnv(m); !slices.Contains(got, "HOLDFAST_MESSAGE_ID="+want) {
			t.Errorf("a command gets %q, want %q", got, want)
		}
		if got := newWorkerRequest("1", m).MessageID; got != want {
			t.Errorf("a worker gets %q, want %q", got, want)
		}
	}
}

func TestAWorkerGetsNoBinaryID(t *testing.T) {
	if line := newWorkerRequest("1", &holdfast.Message{ID: "\xff"}).encode(); strings.Contains(string(line), "message_id") {
		t.Errorf("got %s", line)
	}
}

func TestABinaryCloudEventGetsTheHeadersOfHTTP(t *testing.T) {
	for _, prefix := range []string{"ce_", "ce-", "cloudEvents:", "cloudEvents_"} {
		h := http.Header{}
		setHeaders(h, &holdfast.Message{Headers: map[string]any{
			prefix + "id": []byte("1"), prefix + "source": "/shop", prefix + "subject": "5% \"€\"\n", prefix + "datacontenttype": "text/xml",
		}})
		for name, want := range map[string]string{
			"ce-id": "1", "ce-source": "/shop", "ce-subject": "5%25%20%22%E2%82%AC%22%0A", "Content-Type": "text/xml", "ce-datacontenttype": "",
		} {
			if got := h.Get(name); got != want {
				t.Errorf("%s: %s is %q, want %q", prefix, name, got, want)
			}
		}
	}
}
