package management

import (
	"net/http"
	"testing"
)

func TestWithoutStatisticsPoliciesStillCount(t *testing.T) {
	a := &fakeAPI{codes: map[string]int{"consumers": http.StatusBadRequest}, answers: map[string]string{
		"overview":          `{"disable_stats": true}`,
		"queues":            `[{"name": "q", "vhost": "v", "policy": "p"}]`,
		"queues/v/q":        `{"name": "q", "vhost": "v"}`,
		"policies":          `[{"name": "p", "vhost": "v", "pattern": "^q", "definition": {"max-length": 5}}]`,
		"operator-policies": `[{"name": "o", "vhost": "v", "pattern": ".*", "definition": {"message-ttl": 7}}]`,
	}}
	c, q := a.client(t, ""), Queue{VHost: "v", Name: "q"}
	if s, err := c.Snapshot(t.Context()); err != nil || len(s.Queues[0].Effective) != 2 || len(s.Denied) != 1 {
		t.Errorf("%+v, %v", s, err)
	}
	if err := c.Queue(t.Context(), &q); err != nil || len(q.Effective) != 2 {
		t.Errorf("%+v, %v", q, err)
	}
	weak := &fakeAPI{codes: map[string]int{"policies": http.StatusForbidden}, answers: a.answers}
	if weak.client(t, "").Queue(t.Context(), &q) == nil {
		t.Error("unknown limits pass for none")
	}
}

func TestAnOptionalListDoesNotFailASnapshot(t *testing.T) {
	for _, list := range []string{"nodes", "connections", "channels", "consumers", "permissions"} {
		for _, code := range []int{http.StatusBadRequest, http.StatusForbidden, http.StatusInternalServerError} {
			a := &fakeAPI{codes: map[string]int{list: code}}
			if s, err := a.client(t, "").Snapshot(t.Context()); err != nil || len(s.Denied) != 1 {
				t.Errorf("%d to %s: %+v, %v", code, list, s, err)
			}
		}
	}
}

func TestAPolicyCountsBeforeTheStatisticsShowIt(t *testing.T) {
	answers := map[string]string{
		"queues/v/q": `{"name": "q", "vhost": "v", "effective_policy_definition": {}}`,
		"policies":   `[{"name": "p", "vhost": "v", "pattern": "^q", "definition": {"max-length": 5}}]`,
	}
	for want, a := range []*fakeAPI{{answers: answers, codes: map[string]int{"policies": http.StatusForbidden}}, {answers: answers}} {
		q := Queue{VHost: "v", Name: "q"}
		if err := a.client(t, "").Queue(t.Context(), &q); err != nil || len(q.Effective) != want {
			t.Errorf("%v (%v), want %d limits", q.Effective, err, want)
		}
	}
}
