package storesession

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// SelectNumbers returns the oldest messages that match, and warns of those that the filter could not check.
func (d *Session) SelectNumbers(ctx context.Context, f failures.Filter, limit int) ([]int64, triage.Unchecked, error) {
	ctx, set := unchecked.Collect(ctx)
	ctx, clearProgress := d.ShowSearch(ctx)
	numbers, err := d.Messages.Numbers(ctx, f, limit)
	clearProgress()
	left := triage.Unchecked(set.Count())
	WarnUnchecked(d.Runtime, left)
	return numbers, left, err
}

// WithUnchecked adds to a JSON result the messages that a filter could not check, if there are any.
func WithUnchecked(result map[string]any, u triage.Unchecked) map[string]any {
	if u.Count > 0 {
		result["unchecked"] = u
	}
	return result
}

// SelectsExactly reports whether f matches just these messages. numbers must be ascending.
func (d *Session) SelectsExactly(ctx context.Context, f failures.Filter, numbers []int64) bool {
	var found []int64
	err := storebackend.EachSummary(ctx, d.Messages, f, func(m failures.Summary) { found = append(found, m.Number) })
	slices.Reverse(found)
	return err == nil && slices.Equal(found, numbers)
}

// FilterHelp explains filters in the help of a command.
const FilterHelp = "A FILTER is words and fields, and a message must match all of them. Words are found in the error,\n" +
	"the headers and the body. The fields are queue, place, broker, team, group, reason, state, number, upto, after,\n" +
	"since, before, id, host, release, key, type, library and replay. Without state, only failed messages match.\n" +
	"It also takes -word, a OR b, parentheses, INV-10*, error:TEXT, body.qty>1 and header.tenant=acme.\n" +
	"Quote it for the shell, and write NOT for a minus at its start. A text in double quotes has no operators."

// WarnUnchecked warns if a filter could not check some messages.
func WarnUnchecked(r *cmdutil.Runtime, u triage.Unchecked) {
	if u.Count > 0 {
		r.Warnf("%s", u)
	}
}

// ReportWithheld says what a console has kept from the user.
func (d *Session) ReportWithheld(m *storebackend.Message, onlyBody bool) {
	if m.Stored == nil && !onlyBody {
		d.Notef("%v", storebackend.ErrPayloadNeedsOperator)
	}
	if len(m.Hidden) > 0 {
		d.Warnf("the console hides %s. To reveal them, open %s/messages/%d", strings.Join(m.Hidden, ", "), d.consoleURL, m.Number)
	}
}

// ShowSearch returns a context in which a long search draws its progress, and a function that removes the line.
func (d *Session) ShowSearch(ctx context.Context) (context.Context, func()) {
	line := d.NewProgress("", 0)
	return failures.WithProgress(ctx, func(percent int) {
		if percent < 100 {
			line.Draw(func(time.Time) string { return fmt.Sprintf("searching the store: %d%%; Ctrl-C stops it", percent) })
		}
	}), line.Clear
}
