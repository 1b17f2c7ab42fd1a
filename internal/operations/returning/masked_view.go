package returning

import (
	"bytes"
	"context"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/triage"
)

// maskedView wraps a driver's scan, so that the filter sees a message as the failure store would show it. Otherwise a
// match could give a hidden value away. Secret messages are not passed on at all.
type maskedView struct {
	broker.Sifter
	query      *query
	brokerName string
	secrets    sensitive.Rule // also covers the broker's other spellings of a queue's name

	seen, withheld int           // how many messages were scanned, and how many of those are secret
	errorLine      func() string // returns the masked error of the message that was last passed on
}

// Sift implements [broker.Sifter].
func (v *maskedView) Sift(
	ctx context.Context, queue string, o broker.SiftOptions, pick func(context.Context, *broker.Stored) (broker.Action, error),
) (broker.Sifted, error) {
	return v.Sifter.Sift(ctx, queue, o, func(ctx context.Context, m *broker.Stored) (broker.Action, error) {
		v.seen++
		m.Message.Formats = m.Message.Formats.OfBroker(v.brokerName)
		if moves.IsSecret(v.secrets, m) {
			v.withheld++
			return broker.Action{Verb: broker.VerbKeep}, nil
		}
		shown := masked.ByRules(v.query.hide, m)
		// The filter sees credentials as the store has them, but an error that is shown must have those masked too.
		v.errorLine = func() string { return masked.Of(v.query.hide, m).Line(triage.Failure(m)) }
		visible := shown.Stored()
		if !bytes.Equal(visible.Message.Body, m.Message.Body) { // masking has decoded the body, so these no longer describe it
			visible.Message.ContentType = ""
			visible.Message.ContentEncoding = ""
		}
		return pick(ctx, visible)
	})
}
