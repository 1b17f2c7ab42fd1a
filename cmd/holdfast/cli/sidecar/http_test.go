package sidecar

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/consumer/handlercall"
)

// verdictOf is the verdict that a handler's error carries, as the core reads it. An
// outage is "away" if its probe agrees, and otherwise what the failure says by itself.
func verdictOf(err error) string {
	if err == nil {
		return "done"
	}
	var v interface {
		HoldfastVerdict() (string, time.Duration)
	}
	if !errors.As(err, &v) {
		return "none"
	}
	kind, after := v.HoldfastVerdict()
	var reason interface{ HoldfastReason() string }
	var outage interface {
		HoldfastAwait() func(context.Context) error
	}
	_, refused := v.(interface{ HoldfastBusy() })
	switch {
	case refused:
		kind = "busy"
	case errors.As(err, &reason):
		kind = reason.HoldfastReason()
	case kind == "await" && errors.As(err, &outage):
		if outage.HoldfastAwait()(context.Background()) != nil {
			return "away"
		}
		return verdictOf(errors.Unwrap(err))
	}
	if after > 0 {
		kind += " after " + after.String()
	}
	return kind
}

func message() *holdfast.Message {
	return &holdfast.Message{
		Body: []byte("the body"), ID: "m-1", CorrelationID: "c-1", ContentType: "application/json",
		Origin:  holdfast.Origin{Exchange: "shop", Key: "orders.created", Queue: "orders"},
		Attempt: 2, Try: 1, Lap: 3, Redelivered: true,
		Headers: map[string]any{
			"tenant": "acme", "n": int32(7), "x-holdfast-attempt": int64(2), "x-death": []any{},
			"bad": "a\nb", "b ad": "x", "umlaut": "ä",
		},
	}
}

// serve answers every request with what answer writes.
func serve(t *testing.T, cfg HTTPConfig, answer http.HandlerFunc) Handler {
	t.Helper()
	s := httptest.NewServer(answer)
	t.Cleanup(s.Close)
	cfg.URL = s.URL
	h, err := HTTP(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return h
}

func TestHTTP_tells_a_refusal_from_a_verdict_about_the_message(t *testing.T) {
	for _, c := range []struct {
		status        int
		header, value string
		ownHold       bool
		want          string
		hint          handlercall.Hint
	}{
		{429, "X", "", false, "busy", handlercall.Throttled},
		{503, "X", "", false, "busy", handlercall.Unavailable},
		{429, "X", "", true, "hold", handlercall.Throttled},
		{503, "X", "", true, "hold", handlercall.Unavailable},
		{503, "Retry-After", "7", true, "busy after 7s", handlercall.Unavailable},
		{503, "Holdfast-Verdict", "hold", false, "hold", handlercall.NoHint},
		{429, "Holdfast-Verdict", "retry", false, "retry", handlercall.Throttled},
		{500, "Holdfast-Verdict", "busy", true, "busy", handlercall.NoHint},
		{404, "X", "", false, "park", handlercall.WrongRoute},
		{415, "X", "", false, "malformed", handlercall.WrongRoute},
		{404, "Holdfast-Verdict", "park", false, "park", handlercall.NoHint},
		{400, "X", "", false, "malformed", handlercall.NoHint},
		{409, "X", "", false, "park", handlercall.NoHint},
		{422, "X", "", false, "malformed", handlercall.NoHint},
	} {
		h := serve(t, HTTPConfig{HoldsRefused: c.ownHold}, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(c.header, c.value)
			w.WriteHeader(c.status)
		})
		if _, err := h(t.Context(), message()); verdictOf(err) != c.want || handlercall.HintOf(err) != c.hint {
			t.Errorf("%+v: said %s, with hint %d", c, verdictOf(err), handlercall.HintOf(err))
		}
	}
}

// TestHTTP_does_not_wait_for_the_end_of_an_answer that nobody reads.
func TestHTTP_does_not_wait_for_the_end_of_an_answer(t *testing.T) {
	given := make(chan struct{})
	h := serve(t, HTTPConfig{}, func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusOK)
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done() // the sidecar has given up on the rest
		close(given)
	})
	if _, err := h(t.Context(), message()); err != nil {
		t.Error(err)
	}
	<-given
}

func TestHTTP_maps_the_answer_to_a_verdict(t *testing.T) {
	date := time.Now().Add(time.Hour).UTC().Format(http.TimeFormat)
	for _, tc := range []struct {
		status  int
		headers string
		want    string
	}{
		{200, "", "done"},
		{204, "", "done"},
		{301, "", "hold"},
		{304, "", "hold"},
		{400, "", "malformed"},
		{401, "", "hold"},
		{403, "", "hold"},
		{404, "", "park"},
		{405, "", "hold"},
		{408, "", "retry"},
		{409, "", "park"},
		{410, "", "park"},
		{413, "", "park"},
		{415, "", "malformed"},
		{422, "", "malformed"},
		{425, "", "retry"},
		{429, "", "busy"},
		{429, "Retry-After: 7", "busy after 7s"},
		{429, "Retry-After: 0", "busy after 1ms"},
		{429, "Retry-After: soon", "busy"},
		{431, "", "park"},
		{500, "", "retry"},
		{500, "Retry-After: 7", "retry after 7s"},
		{502, "", "suspect"},
		{503, "", "busy"},
		{503, "Retry-After: " + date, "busy after 1h0m0s"},
		{503, "Retry-After: Mon, 02 Jan 2006 15:04:05 GMT", "busy after 1ms"},
		{504, "", "retry"},
		{200, "Holdfast-Verdict: park", "park"},
		{200, "Holdfast-Verdict: retry", "retry"},
		{500, "Holdfast-Verdict: malformed", "malformed"},
		{422, "Holdfast-Verdict: park", "park"},
		{200, "Holdfast-Verdict: Hold", "hold"},
		{500, "Holdfast-Verdict: discard", "discard"},
		{500, "Holdfast-Verdict: done", "done"},
		{200, "Holdfast-Verdict: dunno", "retry"},
	} {
		t.Run(fmt.Sprintf("%d_%s", tc.status, tc.headers), func(t *testing.T) {
			h := serve(t, HTTPConfig{}, func(w http.ResponseWriter, _ *http.Request) {
				if name, value, ok := strings.Cut(tc.headers, ": "); ok {
					w.Header().Set(name, value)
				}
				w.WriteHeader(tc.status)
			})
			_, err := h(t.Context(), message())
			got := verdictOf(err)
			if strings.HasSuffix(tc.want, "1h0m0s") {
				// A date has whole seconds, and some time passed.
				if !strings.HasPrefix(got, "busy after 59m5") {
					t.Errorf("said %s, want about an hour", got)
				}
				return
			}
			if got != tc.want {
				t.Errorf("said %s (%v), want %s", got, err, tc.want)
			}
		})
	}
}

func TestHTTP_posts_the_message(t *testing.T) {
	var got *http.Request
	var body []byte
	h := serve(t, HTTPConfig{}, func(_ http.ResponseWriter, r *http.Request) {
		got = r
		body, _ = io.ReadAll(r.Body)
	})
	if _, err := h(t.Context(), message()); err != nil {
		t.Fatal(err)
	}
	if got.Method != http.MethodPost || string(body) != "the body" {
		t.Errorf("%s %q", got.Method, body)
	}
	for name, want := range map[string]string{
		"Content-Type": "application/json", "Holdfast-Attempt": "2", "Holdfast-Lap": "3", "Holdfast-Try": "1",
		"Holdfast-Message-Id": "m-1", "Holdfast-Correlation-Id": "c-1", "Holdfast-Key": "orders.created",
		"Holdfast-Exchange": "shop", "Holdfast-Queue": "orders", "Holdfast-Redelivered": "true",
		"Holdfast-Header-tenant": "acme", "Holdfast-Header-n": "7", "Holdfast-Header-umlaut": "ä",
		"Holdfast-Header-bad": "base64:YQpi", "Holdfast-Header-x-holdfast-attempt": "", "Holdfast-Header-x-death": "",
	} {
		if v := got.Header.Get(name); v != want {
			t.Errorf("%s: %q, want %q", name, v, want)
		}
	}
}

func gzipped(text string) []byte {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write([]byte(text)) // a buffer cannot fail
	_ = w.Close()
	return packed.Bytes()
}

func TestHTTP_takes_no_charset_for_a_compression(t *testing.T) {
	for encoding, want := range map[string]string{"UTF-8": "", "binary": "", "gzip, UTF-8": "gzip", "gzip:UTF-8": "gzip", "identity": "identity", "gzip": "gzip"} {
		var got string
		h := serve(t, HTTPConfig{}, func(_ http.ResponseWriter, r *http.Request) { got = r.Header.Get("Content-Encoding") })
		if _, err := h(t.Context(), &holdfast.Message{Body: []byte("{}"), ContentEncoding: encoding}); err != nil || got != want {
			t.Errorf("%s is posted as %q, want %q: %v", encoding, got, want, err)
		}
	}
}

func TestHTTP_labels_only_untyped_JSON_objects_and_arrays(t *testing.T) {
	event := map[string]any{"ce_specversion": "1.0", "ce_id": "1", "ce_source": "shop", "ce_type": "order", "ce_datacontenttype": "text/plain"}
	for name, c := range map[string]struct {
		message holdfast.Message
		want    string
	}{
		"an object":         {holdfast.Message{Body: []byte(`{"id":1}`)}, "application/json"},
		"an indented array": {holdfast.Message{Body: []byte("\r\n [1, 2]\n")}, "application/json"},
		"a number":          {holdfast.Message{Body: []byte(`4711`)}, ""},
		"a string":          {holdfast.Message{Body: []byte(`"text"`)}, ""},
		"broken JSON":       {holdfast.Message{Body: []byte(`{"id":`)}, "application/json"},
		"Python's NaN":      {holdfast.Message{Body: []byte(`{"price": NaN}`)}, "application/json"},
		"a byte order mark": {holdfast.Message{Body: []byte("\ufeff{}")}, "application/json"},
		"a log line":        {holdfast.Message{Body: []byte(`[2027-01-03] started`)}, ""},
		"a template":        {holdfast.Message{Body: []byte(`{{name}} has paid`)}, ""},
		"gzipped JSON":      {holdfast.Message{Body: gzipped(`{"note":"` + strings.Repeat("x", 5000) + `"}`), ContentEncoding: "gzip"}, "application/json"},
		"gzipped text":      {holdfast.Message{Body: gzipped("text"), ContentEncoding: "gzip"}, ""},
		"broken gzip":       {holdfast.Message{Body: []byte("text"), ContentEncoding: "gzip"}, ""},
		"lines of JSON":     {holdfast.Message{Body: []byte("{}\n{}")}, ""},
		"nothing":           {holdfast.Message{}, ""},
		"its own type":      {holdfast.Message{Body: []byte(`{}`), ContentType: "text/plain"}, "text/plain"},
		"a CloudEvent's":    {holdfast.Message{Body: []byte(`{}`), Headers: event}, "text/plain"},
	} {
		var got string
		var body []byte
		h := serve(t, HTTPConfig{}, func(_ http.ResponseWriter, r *http.Request) {
			got = r.Header.Get("Content-Type")
			body, _ = io.ReadAll(r.Body)
		})
		m := c.message
		if _, err := h(t.Context(), &m); err != nil {
			t.Fatal(err)
		}
		if got != c.want || string(body) != string(c.message.Body) || m.ContentType != c.message.ContentType {
			t.Errorf("%s: posted %q as %q, want %q; the message now has %q", name, body, got, c.want, m.ContentType)
		}
	}
}

func TestHTTP_keeps_both_ends_of_an_error(t *testing.T) {
	h := serve(t, HTTPConfig{}, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(500)
		_, _ = w.Write([]byte("Traceback:\xff" + strings.Repeat("x", 500_000) + "\nKeyError: vat_id\n"))
	})
	_, err := h(t.Context(), message())
	text := err.Error()
	if !strings.HasPrefix(text, "HTTP 500 Internal Server Error: Traceback:\ufffdx") || !strings.HasSuffix(text, "x\nKeyError: vat_id") || len(text) > 2048 {
		t.Errorf("%d bytes: %.80q", len(text), text)
	}
}

func TestHTTP_waits_for_an_unreachable_endpoint(t *testing.T) {
	closed, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	refuses := closed.Addr().String()
	if err := closed.Close(); err != nil {
		t.Fatal(err)
	}
	plain := httptest.NewServer(http.NotFoundHandler())
	defer plain.Close()
	for name, url := range map[string]string{
		"refused": "http://user:secret@" + refuses + "/?token=secret",
		"no name": "http://user:secret@no-such-host.invalid/?token=secret",
		"no TLS":  "https://" + plain.Listener.Addr().String(),
	} {
		h, err := HTTP(HTTPConfig{URL: url})
		if err != nil {
			t.Fatal(err)
		}
		if _, err = h(t.Context(), message()); verdictOf(err) != "away" || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %s, %v", name, verdictOf(err), err)
		}
	}
}

// TestHTTP_blames_a_message_that_was_sent, whatever has become of the endpoint; but
// only that one.
func TestHTTP_blames_a_message_that_was_sent(t *testing.T) {
	abort := func(http.ResponseWriter) { panic(http.ErrAbortHandler) }
	status := func(code int) func(http.ResponseWriter) {
		return func(w http.ResponseWriter) { w.WriteHeader(code) }
	}
	for name, c := range map[string]struct {
		answer, ping func(http.ResponseWriter)
		first, then  string
	}{
		"it ends the service":            {abort, abort, "suspect", "away"},
		"it ends one call":               {abort, status(405), "suspect", "suspect"},
		"it ends what is behind a proxy": {status(502), status(502), "suspect", "away"},
		"the proxy is impatient":         {status(504), status(501), "retry", "retry"},
		"the service is overloaded":      {status(503), status(503), "busy", "away"},
		"the service holds it":           {status(503), status(200), "busy", "busy"},
		"the service fails":              {status(500), abort, "retry", "retry"},
	} {
		t.Run(name, func(t *testing.T) {
			var sent atomic.Int64
			h := serve(t, HTTPConfig{}, func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodOptions {
					c.ping(w)
					return
				}
				sent.Add(1)
				c.answer(w)
			})
			_, err := h(t.Context(), message())
			if verdictOf(err) != c.first {
				t.Errorf("first %s, %v", verdictOf(err), err)
			}
			_, err = h(t.Context(), message())
			if verdictOf(err) != c.then || (c.then == "away") != (sent.Load() == 1) {
				t.Errorf("then %s after %d messages were sent, %v", verdictOf(err), sent.Load(), err)
			}
		})
	}
}

func TestHTTP_names_the_flag_of_a_timeout(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	h := serve(t, HTTPConfig{}, func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // or the server would not notice that the client went away
		cancel(errors.New("the time is over"))
		<-r.Context().Done()
	})
	if _, err := h(ctx, message()); verdictOf(err) != "retry" || !strings.Contains(err.Error(), "longer than --timeout") {
		t.Errorf("%s, %v", verdictOf(err), err)
	}
}

func TestHTTP_does_not_follow_redirects(t *testing.T) {
	calls := 0
	h := serve(t, HTTPConfig{}, func(w http.ResponseWriter, r *http.Request) {
		if calls++; r.URL.Path != "/login" { // that page answers 200, which must not pass for success
			http.Redirect(w, r, "/login", http.StatusFound)
		}
	})
	if _, err := h(t.Context(), message()); verdictOf(err) != "hold" || calls != 1 {
		t.Errorf("%s after %d calls, %v", verdictOf(err), calls, err)
	}
}

func TestHTTP_keeps_connections(t *testing.T) {
	peers := map[string]bool{}
	h := serve(t, HTTPConfig{Concurrency: 1}, func(w http.ResponseWriter, r *http.Request) {
		peers[r.RemoteAddr] = true
		w.WriteHeader(422)
		_, _ = w.Write([]byte(strings.Repeat("x", 5000)))
	})
	for range 5 {
		_, _ = h(t.Context(), message())
	}
	if len(peers) != 1 {
		t.Errorf("%d connections for 5 calls in turn", len(peers))
	}
}

func TestHTTP_replies(t *testing.T) {
	h := serve(t, HTTPConfig{Reply: true}, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/plain")
		_, _ = w.Write([]byte("42"))
	})
	m := message()
	if reply, err := h(t.Context(), m); reply != nil || err != nil {
		t.Errorf("nobody asked: %v, %v", reply, err)
	}
	m.ReplyTo = "caller"
	reply, err := h(t.Context(), m)
	if err != nil || string(reply.Body) != "42" || reply.ContentType != "text/plain" {
		t.Errorf("%+v, %v", reply, err)
	}
	h = serve(t, HTTPConfig{Reply: true}, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "100")
		_, _ = w.Write([]byte("half"))
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	})
	if reply, err := h(t.Context(), m); verdictOf(err) != "suspect" || reply != nil {
		t.Errorf("half a reply: %v, %v", reply, err)
	}
}

func TestHTTP_checks_its_URL(t *testing.T) {
	for _, bad := range []string{"", "localhost:80", "ftp://h", "http://", "http://u:secret@\x7f"} {
		if _, err := HTTP(HTTPConfig{URL: bad}); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", bad, err)
		}
	}
}
