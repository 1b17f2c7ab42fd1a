package rabbitmq

import (
	"context"
	"errors"
	"testing"
)

func TestALateCloseReportsOnlySettlementsThatWereCutOff(t *testing.T) {
	late, cancel := context.WithCancel(t.Context())
	cancel()
	s := &session{ctx: t.Context()}
	for range 100 { // select chooses at random
		if err := s.awaitSettlements(late); err != nil {
			t.Fatalf("with nothing under way: %v", err)
		}
	}
	s.settling.add()
	if err := s.awaitSettlements(late); !errors.Is(err, context.Canceled) {
		t.Fatalf("with a settlement under way: %v, want it cut off", err)
	}
}
