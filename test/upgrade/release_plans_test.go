//go:build release

package upgrade

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// editBeside lets the previous release start, rewrite and serve a plan that edits and keeps trying.
func (s *deployment) editBeside(previous string) {
	s.run(testenv.ExitOK, "migrate")
	s.fail(map[string]error{payment("sek", 1): declined, payment("NOK", 2): declined})
	defer s.serve(previous)()
	s.awaitStored(failures.Waiting, 2)
	var handled []string
	ctx, stopConsumer := context.WithCancel(s.t.Context())
	wait := s.consume(ctx, 1, func(_ context.Context, m *holdfast.Message) error {
		handled = append(handled, string(m.Body))
		return nil
	})
	s.run(testenv.ExitOK, "plan new body.n=1 --set body.currency=SEK --why typo")
	s.run(testenv.ExitOK, "plan start 1 --keep-trying --tries 3")
	s.runAs(previous, testenv.ExitOK, "plan pause 1")
	s.runAs(previous, testenv.ExitOK, "plan start 1")
	s.runAs(previous, testenv.ExitOK, "plan new NOK --why later") // a server takes the older plan first, if it can
	s.runAs(previous, testenv.ExitOK, "plan start 2 --wait")
	defer s.serve(current)()
	s.run(testenv.ExitOK, "plan show 1 --wait", "set body.currency=SEK", "at most 3 times", "done 1")
	stopConsumer()
	wait()
	slices.Sort(handled)
	if !slices.Equal(handled, []string{payment("NOK", 2), payment("SEK", 1)}) {
		s.t.Errorf("the consumer got %v", handled)
	}
}
