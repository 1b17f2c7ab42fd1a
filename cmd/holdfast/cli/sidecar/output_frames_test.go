package sidecar

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestEachHandler_keeps_the_frames_of_the_application(t *testing.T) {
	library := strings.Repeat("\tat org.hibernate.Session.flush(Session.java:1)\n", 2000)
	trace := "a.DataException: too long\n" + library + "\tat shop.Repo.save(Repo.java:41)\n" + library
	m := message()
	m.Body = []byte(trace)
	ofHTTP := new(endpoint).statusError(&http.Response{StatusCode: http.StatusInternalServerError, Body: io.NopCloser(strings.NewReader(trace))})
	_, ofWorker := (&workerResponse{Verdict: "park", Error: trace}).result(m, false)
	_, ofCommand := shell(t, "cat >&2; exit 1")(t.Context(), m)
	for _, err := range []error{ofHTTP, ofWorker, ofCommand} {
		if text := err.Error(); len(text) > 2<<10 || !strings.Contains(text, "Repo.java:41") || broker.Fingerprint(text) != broker.Fingerprint(trace) {
			t.Errorf("got %s", text)
		}
	}
}
