//go:build servers

package kafka

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
)

// eachAskedOrder runs test for each way in which a consumer can ask for an order.
func eachAskedOrder(t *testing.T, test func(*scene, holdfast.ConsumerConfig)) {
	t.Parallel()
	byPrefix := func(m *holdfast.Message) string { return strings.Split(string(m.Body), "-")[0] }
	for name, conf := range map[string]holdfast.ConsumerConfig{
		"OrderBy":              {OrderBy: byPrefix, Concurrency: 4},
		"ByOrderingKey":        {OrderBy: holdfast.ByOrderingKey, Concurrency: 4},
		"strict ByOrderingKey": {OrderBy: holdfast.ByOrderingKey, StrictOrder: true, Concurrency: 4},
		"StrictOrder":          {StrictOrder: true, Concurrency: 4},
		"both":                 {OrderBy: byPrefix, StrictOrder: true, Concurrency: 4},
	} {
		t.Run(name, func(t *testing.T) { onEachKafka(t, 1, func(s *scene) { test(s, conf) }) })
	}
}

func (s *scene) awaitListed(kind string, n int) {
	s.Helper()
	s.eventually("they are listed", func() bool { return len(s.sift(kind, broker.Action{})) == n })
}

func TestAskedOrder_holds_through_a_bad_deploy_and_restarts(t *testing.T) {
	eachAskedOrder(t, func(s *scene, conf holdfast.ConsumerConfig) {
		bodies := append(numbered("a-", 20), numbered("b-", 20)...)
		s.publish(bodies...)
		conf.Handler = failing("", holdfast.Hold(errFail))
		stop := s.start(conf)
		s.awaitListed("hold", 2)
		stop()
		s.start(conf)()

		var done effects
		conf.Handler = done.after(failing("", nil))
		s.start(conf) // it runs one early, and that success wakes the other
		s.awaitCommit(int64(len(bodies)))
		done.wantOnceAndInOrder(s, bodies)
	})
}
