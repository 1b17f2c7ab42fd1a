package failures

import (
	"context"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
)

// These bound the examples in a [holdAnswer], which a server returns as one value in the database.
const (
	maxDescribedGroups = 20
	maxExampleRows     = 20       // messages in Fields
	maxExampleRowBody  = 16 << 10 // bytes; a message with a larger body is not in Fields
	maxExampleError    = 8 << 10  // bytes
)

// HeldCount says how many held messages a replay would take now.
type HeldCount struct {
	HeldPart
	Groups map[string]int64 // messages by group id

	// Examples has, by group id, an entry for each queue in which the group has held messages.
	Examples map[string][]HeldExample
}

// HeldExample describes the held messages of one group in one queue. Hidden values are masked.
type HeldExample struct {
	Source Source
	Count  int64
	Span   Span

	// Error and Body are those of one message, and Fields has the values of a few, as from [Messages.Fields].
	// Only the first 20 groups of a hold have them. Body and Fields are empty outside [Store.WithBodiesOf].
	Error  string              `json:",omitempty"`
	Body   string              `json:",omitempty"`
	Fields []map[string]string `json:",omitempty"`
}

// CountHeld has a server read the hold queues, as for a replay of f with [Request].IncludeHeld. It makes no plan.
func (ps Plans) CountHeld(ctx context.Context, f Filter) (count HeldCount, err error) {
	answers, err := findHeld(ctx, ps.db, holdRequest{Request: Request{Kind: Replay, Filter: f, IncludeHeld: true}, WantsExamples: true})
	count = HeldCount{HeldPart: HeldPart{Titles: map[string]string{}}, Groups: map[string]int64{}, Examples: map[string][]HeldExample{}}
	for _, answer := range answers {
		count.Total += int64(len(answer.Messages))
		if answer.Unreported { // no outcomes would come back, so a gradual start would learn nothing
			count.WithoutTrial += int64(len(answer.Messages))
		}
		// A replay would not take them, but a count must still mention them.
		for _, why := range slices.Sorted(maps.Keys(answer.Refused)) {
			answer.leaveOut(answer.Refused[why], "a replay refuses them: "+why)
		}
		count.LeftOut = append(count.LeftOut, answer.LeftOut...)
		maps.Copy(count.Titles, answer.Titles)
		for _, m := range answer.Messages {
			count.Groups[m.Group]++
		}
		for group, example := range answer.Examples {
			if mayReadBodies := ps.db.bodies.has(answer.Source); !mayReadBodies {
				example.Body = ""
				example.Fields = nil
			}
			count.Examples[group] = append(count.Examples[group], *example)
		}
	}
	return count, err
}

// addToExample adds a message to the example of its group. The group's first message provides the error and the body.
func (a *holdAnswer) addToExample(group string, m *parsedMessage, rules redact.Rules) {
	example := a.Examples[group]
	if example == nil {
		example = &HeldExample{Source: a.Source}
		if len(a.Examples) < maxDescribedGroups {
			example.Error = fingerprint.Shorten(masked.Of(rules, m.Stored).Failure(), maxExampleError)
			example.Body = shownBody(rules, m.Stored)
		}
		a.Examples[group] = example
	}
	example.Count++
	release := sanitize(m.entry.Release, maxName)
	thisFailure := &bin{firstAt: m.failedAt, lastAt: m.failedAt, firstRelease: release, lastRelease: release}
	example.Span = example.Span.extendedBy(thisFailure)
	isDescribed := example.Error != ""
	if isDescribed && len(example.Fields) < maxExampleRows && len(m.Message.Body) <= maxExampleRowBody {
		row, _ := m.fieldValues(rules)
		example.Fields = append(example.Fields, row)
	}
}
