package health_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/health"
)

type fixedChecker health.Check

func (p fixedChecker) Check() health.Check { return health.Check(p) }

func request(h http.Handler, method string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, "/", nil))
	return w
}

func TestReadinessAndLiveness(t *testing.T) {
	t.Parallel()
	good, away, dead := fixedChecker{Name: "good"}, fixedChecker{Name: "away", Reason: health.Detached}, fixedChecker{Name: "dead", Reason: health.Failed}
	for name, c := range map[string]struct {
		handler http.Handler
		code    int
	}{
		"ready":                {health.Readiness(good, good), http.StatusOK},
		"one is away":          {health.Readiness(good, away), http.StatusServiceUnavailable},
		"alive without broker": {health.Liveness(good, away), http.StatusOK},
		"one has ended":        {health.Liveness(dead, good), http.StatusServiceUnavailable},
	} {
		if w := request(c.handler, http.MethodGet); w.Code != c.code {
			t.Errorf("%s: %d %s", name, w.Code, w.Body)
		}
	}
	var got struct {
		OK     bool
		Queues []health.Check
	}
	if err := json.Unmarshal(request(health.Readiness(good, away), http.MethodGet).Body.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	if got.OK || len(got.Queues) != 2 || !got.Queues[0].OK || got.Queues[1].OK || got.Queues[1].Name != "away" || got.Queues[1].Reason != health.Detached {
		t.Errorf("%+v", got)
	}
}

func TestNothingToCheck(t *testing.T) {
	t.Parallel()
	for _, none := range []http.Handler{health.Readiness(), health.Liveness()} {
		if w := request(none, http.MethodGet); w.Code != http.StatusOK || strings.TrimSpace(w.Body.String()) != `{"ok":true,"queues":[]}` {
			t.Errorf("%d %s", w.Code, w.Body)
		}
		if w := request(none, http.MethodPost); w.Code != http.StatusMethodNotAllowed {
			t.Errorf("POST: %d", w.Code)
		}
	}
}
