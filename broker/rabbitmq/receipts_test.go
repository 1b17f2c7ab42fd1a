package rabbitmq

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func TestReplayOutcomesAreBoundedWhileTheBrokerBlocks(t *testing.T) {
	t.Parallel()
	const told = 5000
	s, news := &session{names: namesOf("ns"), copies: &publisher{}}, broker.News{Error: strings.Repeat("e", 2000)}
	for range told {
		s.ReportOutcome("r", news)
	}
	waiting := s.copies.queue
	if len(waiting) == told {
		t.Fatal("all news waits in memory")
	}
	for _, j := range waiting {
		j.done(nil)
	}
	if s.ReportOutcome("r", news); len(s.copies.queue) == len(waiting) {
		t.Error("there is no more news after the alarm")
	}
}
