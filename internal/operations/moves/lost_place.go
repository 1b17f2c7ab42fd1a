package moves

import (
	"context"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// risksOfLostPlace warns of a healthy Kafka record that was parked to reach a later one. It does not refuse: a record
// that never ran must run, and only a person knows whether its order matters.
func risksOfLostPlace(m *broker.Stored, move queues.Move, target string) []queues.Risk {
	displaced := queues.DisplacementOf(m)
	if move.Kind != queues.Replay || displaced == "" {
		return nil
	}
	text := describeLostPlace(displaced, fingerprint.ID(m.Capture.Error))
	return []queues.Risk{{Code: queues.OtherRule, Level: queues.Note, OfMessage: true, Queue: target, Detail: text}}
}

// MayHaveLostPlaces reports whether from is the parked queue of another client's group. Rehearse its replay, so that
// the warning comes before the question.
func (g *Checker) MayHaveLostPlaces(ctx context.Context, from, queue string) bool {
	places, hasPlaces := g.Driver.(broker.Places)
	if _, parksByHand := g.Driver.(queues.SuspectFinder); !parksByHand || !hasPlaces || !strings.Contains(queue, "/") {
		return false
	}
	if parked, _ := places.ParkedPlace(queue); parked != from {
		return false
	}
	t, err := g.target(ctx, queue)
	return err == nil && !t.Detour // the replay reports an error
}

// LostPlaceWarnings is the same check for a plan's preview, which counts its messages by group.
func LostPlaceWarnings(groups map[string]int64) (warnings []string) {
	for _, displaced := range queues.Displacements() {
		for _, group := range []string{displaced.Group(), fingerprint.ID(string(displaced))} { // release 0.0.6 wrote no offset
			if groups[group] > 0 {
				warnings = append(warnings, describeLostPlace(displaced, group))
			}
		}
	}
	return warnings
}

func describeLostPlace(displaced queues.Displacement, group string) string {
	text := "the healthy records of group " + group + " have lost their place. " +
		"Their copies run out of order, after newer records of their keys, and can overwrite newer values"
	if displaced == queues.BeforeCulprit {
		text += ". The service may have processed them already"
	}
	return text
}
