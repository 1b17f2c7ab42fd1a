package failures

import (
	"context"
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
)

// These keep the answer about one hold small, since it is one value in the database.
const (
	maxDescribedGroups = 20
	maxExampleRows     = 20
	maxExampleRowBody  = 16 << 10
	maxExampleError    = 8 << 10
)

// HeldCount says how many held messages a replay would take now.
type HeldCount struct {
	HeldPart
	Groups map[string]int64

	// Examples has one for each queue in which a group has held messages.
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

// CountHeld has a server read the holds, as for a replay of f with [Request].IncludeHeld.
func (ps Plans) CountHeld(ctx context.Context, f Filter) (count HeldCount, err error) {
	answers, err := findHeld(ctx, ps.db, holdRequest{Request: Request{Kind: Replay, Filter: f, IncludeHeld: true}, WantsExamples: true})
	count = HeldCount{HeldPart: HeldPart{Titles: map[string]string{}}, Groups: map[string]int64{}, Examples: map[string][]HeldExample{}}
	for _, a := range answers {
		count.Total += int64(len(a.Messages))
		if a.Unreported {
			count.WithoutTrial += int64(len(a.Messages))
		}
		for _, why := range slices.Sorted(maps.Keys(a.Refused)) { // they have failed all the same
			a.leaveOut(a.Refused[why], "a replay refuses them: "+why, false)
		}
		count.LeftOut = append(count.LeftOut, a.LeftOut...)
		maps.Copy(count.Titles, a.Titles)
		for _, m := range a.Messages {
			count.Groups[m.Group]++
		}
		for group, example := range a.Examples {
			if !ps.db.bodies.has(a.Source) {
				example.Body = ""
				example.Fields = nil
			}
			count.Examples[group] = append(count.Examples[group], *example)
		}
	}
	return count, err
}

func (a *holdAnswer) addToExample(group string, m *parsedMessage, rules redact.Rules) {
	e := a.Examples[group]
	if e == nil {
		e = &HeldExample{Source: a.Source}
		if len(a.Examples) < maxDescribedGroups {
			e.Error = fingerprint.Shorten(masked.Of(rules, m.Stored).Failure(), maxExampleError)
			e.Body = shownBody(rules, m.Stored)
		}
		a.Examples[group] = e
	}
	e.Count++
	release := sanitize(m.entry.Release, maxName)
	e.Span = e.Span.extendedBy(&bin{firstAt: m.failedAt, lastAt: m.failedAt, firstRelease: release, lastRelease: release})
	if e.Error != "" && len(e.Fields) < maxExampleRows && len(m.Message.Body) <= maxExampleRowBody {
		row, _ := m.fieldValues(rules)
		e.Fields = append(e.Fields, row)
	}
}
