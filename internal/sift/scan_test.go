package sift

import (
	"context"
	"errors"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

type failingMessage struct{ copying, removing error }

func (h failingMessage) Copy(context.Context, broker.Action) error { return h.copying }
func (failingMessage) Reply(context.Context, *broker.Reply) error  { return nil }
func (h failingMessage) Remove(context.Context) error              { return h.removing }

// To go on without the right to remove would leave every message in both queues.
func TestOnlyAForbiddenCopyIsSkipped(t *testing.T) {
	t.Parallel()
	var told error
	r := Run{
		Options: broker.SiftOptions{Failed: func(_ *broker.Stored, err error) { told = err }},
		Pick: func(context.Context, *broker.Stored) (broker.Action, error) {
			return broker.Action{Verb: broker.VerbCopy}, nil
		},
	}
	if over, err := r.Visit(t.Context(), &broker.Stored{}, failingMessage{copying: broker.ErrPermission}); over || !errors.Is(told, broker.ErrPermission) {
		t.Errorf("a forbidden copy: ended with %v, told %v", err, told)
	}
	if _, err := r.Visit(t.Context(), &broker.Stored{}, failingMessage{removing: broker.ErrPermission}); !errors.Is(err, broker.ErrPermission) {
		t.Errorf("a forbidden removal: %v", err)
	}
}
