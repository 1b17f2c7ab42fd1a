package failures

import (
	"context"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// This section checks each stored message just before a plan sends it. The preview has made only the checks that need
// no broker, and the policy and the store may have changed since. The rules are in package moves.

// checkedAction returns what to do with m, and the message to send, with the plan's changes. Its error is a [refusal]
// if m must not be sent, but others may.
//
// An [Edit] changes m in place. checked is the message that the checker judges: m itself, or in a [Mirror] the original
// from the scan.
func (bp *batchPublisher) checkedAction(ctx context.Context, brokerName string, m storedMessage, checked *broker.Stored) (a broker.Action, out *broker.Stored, err error) {
	a, whyRefused := bp.action(m)
	previewHadAllOriginals := bp.FromOriginals > 0 && bp.KeptEdits == 0
	if whyRefused == "" && previewHadAllOriginals && bp.keepsEdit(m) {
		whyRefused = "it has an earlier edit, and its original has left the store since the preview"
	}
	m = m.unedited()
	if whyRefused == "" {
		out, whyRefused = bp.withChanges(m.Stored)
	}
	if whyRefused == "" && out != m.Stored { // changes were applied, so the copy gets the headers of an edit
		bp.changes.Stamp(m.Message, a, bp.Author)
	}
	if whyRefused == "" && bp.Kind != Answer {
		bp.checker(brokerName).Measure(checked, out.Message) // a limit in bytes applies to the edited size
		whyRefused, err = bp.checker(brokerName).AdmitMessage(ctx, checked, a)
	}
	if whyRefused != "" {
		err = refusal(whyRefused)
	}
	return a, out, err
}

// checker returns the checker for the messages of one broker, and makes it at the first call.
func (bp *batchPublisher) checker(brokerName string) *moves.Checker {
	if bp.checkers[brokerName] == nil {
		b := bp.brokers[brokerName]
		move := bp.move()
		// OverflowKnown means that a person was told that the copies may overflow a full queue. That counts as consent
		// only if the plan has no rate. Whoever sets a rate relies on the service to make room, and has not agreed to
		// lose messages.
		if bp.OverflowKnown && !move.Paced {
			move.Accepted = append(move.Accepted, queues.Overflow)
		}
		bp.checkers[brokerName] = moves.New(moves.Config{
			Move: move, Driver: b.unwrapped(), Rules: b.Rules, Secrets: bp.serverSecrets, Stored: bp.sender.fromStore(),
			DryRun: bp.dryWarn != nil, Warn: bp.dryWarn,
		})
	}
	return bp.checkers[brokerName]
}

// unwrapped returns the driver with all its optional interfaces, which a [scanOnlyDriver] would hide.
func (b *Broker) unwrapped() queues.Counter {
	if d, is := b.Driver.(scanOnlyDriver); is {
		return d.Sifter
	}
	return b.Driver
}
