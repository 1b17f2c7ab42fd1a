package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/pasted"
	"github.com/holdfast-mq/holdfast/internal/operations/returning"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/internal/sqldb"
	"github.com/holdfast-mq/holdfast/triage"
)

type messageList struct {
	// Filter is the user's input. Pinned selects the messages that Count counts, and no later ones.
	Filter failures.Filter `json:"filter"`
	Pinned failures.Filter `json:"pinned"`
	UpTo   int64           `json:"upto"`
	Count  failures.Count  `json:"count"`
	Newer  failures.Count  `json:"newer,omitzero"`

	Messages []failures.Summary `json:"messages"`
	Next     int64              `json:"next,omitempty"`
	listColumns

	// These are as in [failures.Found].
	SearchedTo time.Time `json:"searched_to,omitzero"`
	Unread     int64     `json:"unread,omitempty"`
	LongBodies bool      `json:"long_bodies,omitempty"`

	UnreadableBodies int64            `json:"unreadable_bodies,omitempty"`
	Unchecked        triage.Unchecked `json:"unchecked,omitzero"`

	// ErrorText is set if the comparisons of Filter are also the text of some errors.
	ErrorText pasted.Reading `json:"error_text,omitzero"`

	// Warnings name failed messages that the store may lack.
	Warnings []string `json:"warnings,omitempty"`

	Scope coverage.Scope `json:"scope,omitzero"`

	// Returning is set if the filter looks for a certain message, which may be held or retrying.
	Returning   *returning.Matches `json:"returning,omitempty"`
	NotSearched []string           `json:"-"` // the gaps of Scope that no warning names

	// Wider lists broader filters that find something, if this one does not.
	Wider []filterSuggestion `json:"wider,omitempty"`

	AfterFirstPage bool `json:"-"`
	MayOperate     bool `json:"-"`
	BesideHeld     bool `json:"-"` // its group also has held messages, which a replay of all takes too
}

// IncludesSent reports whether a replay of the list would send messages that have left the store before.
func (l messageList) IncludesSent() bool {
	return len((&failures.Request{Kind: failures.Replay, Filter: l.Filter}).Again()) > 0
}

type filterSuggestion struct {
	Change string          `json:"change"`
	Filter failures.Filter `json:"filter"`
	Count  failures.Count  `json:"count"`
}

func combineFilters(a, b failures.Filter) failures.Filter {
	if _, err := b.States(); err != nil { // "OR x" must not become valid
		return b
	}
	return failures.Filter(strings.TrimSpace(string(a + " " + b)))
}

func withNumber(f failures.Filter, field string, n int64) failures.Filter {
	return f.And(field, fmt.Sprint(n))
}

// listMessages lists those that match the request's filter and the page's own. New ones wait behind a link, so that rows never move.
// describe gets a list that has its messages, and shares the round trips of its columns and its count.
func (rc *requestContext) listMessages(pageFilter failures.Filter, describe func(*messageList) error) (l messageList, err error) {
	l = messageList{
		Filter: rc.params.filter(), UpTo: rc.params.number("upto"), Messages: []failures.Summary{},
		AfterFirstPage: rc.params.number("from") != 0, MayOperate: rc.user.Role() >= Operator,
	}
	if pageFilter != "" {
		l.Filter = l.Filter.Without("group") // a second one would add its messages
	}
	f := combineFilters(pageFilter, l.Filter)
	if rc.params.flag("exact") {
		return fillList(rc, l, pageFilter, f, describe)
	}
	l.ErrorText, err = pasted.Resolve(rc.ctx, rc.scopedStore.Messages, f, rc.findMessages)
	if err != nil {
		return l, err
	}
	if !l.ErrorText.Listed {
		return fillList(rc, l, pageFilter, f, describe)
	}
	l, err = fillList(rc, l, pageFilter, l.ErrorText.Filter, describe)
	l.Unchecked = l.ErrorText.Unchecked
	if rc.isAPI { // a script may pass it on to a discard, without seeing that it is a guess
		l.Pinned = ""
	}
	return l, err
}

func fillList(rc *requestContext, l messageList, pageFilter, f failures.Filter, describe func(*messageList) error) (_ messageList, err error) {
	all := rc.scopedStore.Messages
	if l.UpTo != 0 {
		if l.Newer, err = all.Count(rc.ctx, withNumber(f, "after", l.UpTo)); err != nil {
			return l, err
		}
		f = withNumber(f, "upto", l.UpTo)
	}
	searching, left := unchecked.Collect(rc.ctx)
	found, err := rc.findMessages(searching, f, rc.params.paging())
	if err != nil {
		return l, err
	}
	l.Messages = append(l.Messages, found.Items...)
	l.Next = found.Next
	l.SearchedTo = found.SearchedTo
	l.Unread = found.Unread
	l.LongBodies = found.LongBodies
	l.UnreadableBodies = found.UnreadableBodies
	l.Unchecked = found.Unchecked
	l.Scope.AddSearch(&found)
	loadColumns := func() (err error) {
		l.listColumns, err = rc.loadColumns(f, l.Messages)
		return err
	}
	if len(found.Items) == 0 && !l.AfterFirstPage {
		if found.Next == 0 && !rc.params.flag("exact") { // else each suggestion would run out of time, too
			l.Wider = suggestFilters(rc, pageFilter, l.Filter)
		}
		err = loadColumns()
		return l, err
	}
	l.Pinned = f
	if !l.AfterFirstPage {
		l.UpTo = cmp.Or(l.UpTo, found.Items[0].Number)
	}
	if l.UpTo != 0 {
		l.Pinned = f.Pinned(time.Now(), l.UpTo)
	}
	count := func() (err error) {
		if l.Next != 0 || l.AfterFirstPage {
			l.Count, err = all.Count(searching, l.Pinned)
			l.Unchecked = triage.Unchecked(left.Count())
		}
		l.Count.N = max(l.Count.N, int64(len(found.Items))) // counting has a time limit
		return err
	}
	err = sqldb.Together(rc.ctx, loadColumns, count, func() error { return describe(&l) })
	return l, err
}

func (rc *requestContext) findMessages(ctx context.Context, f failures.Filter, p failures.Paging) (failures.Found, error) {
	if !rc.params.flag("whole") {
		return rc.scopedStore.Messages.List(ctx, f, p)
	}
	rc.changeToken = "" // each update would scan the store again
	return rc.scopedStore.Messages.Search(ctx, f, p)
}

func suggestFilters(rc *requestContext, pageFilter, f failures.Filter) (all []filterSuggestion) {
	try := func(change string, other failures.Filter) {
		if n, err := rc.scopedStore.Messages.Count(rc.ctx, combineFilters(pageFilter, other)); err == nil && n.N > 0 {
			all = append(all, filterSuggestion{change, other, n})
		}
	}
	if !f.Has("state") {
		try("in all states", f.And("state", "all"))
	}
	if parts := f.Parts(); len(parts) > 1 && len(parts) <= 4 {
		for i, part := range parts {
			try("without "+part, withoutPart(f, i))
		}
	}
	return all
}

func withoutPart(f failures.Filter, i int) failures.Filter {
	return failures.Filter(strings.Join(slices.Delete(f.Parts(), i, i+1), " "))
}

func showMessages(rc *requestContext) (messageList, error) {
	l, err := rc.listMessages("", func(*messageList) error { return nil })
	if err != nil || l.AfterFirstPage {
		return l, err
	}
	status, err := rc.scopedStore.Status(rc.ctx)
	l.Warnings = rc.listWarnings(&status)
	ofSearch := l.Scope.NotRead
	l.Scope = rc.listScope(&status)
	l.Scope.AddGap(ofSearch...)
	if err != nil || rc.params.flag("exact") { // the command sends many such requests for one list
		return l, err
	}
	l.Returning = rc.searchReturning(l.Filter, &status.Policy)
	if l.Returning != nil {
		l.NotSearched = slices.Concat(l.Returning.NotSearched, coverage.Hidden(&status.Policy))
		l.Scope.AddGap(l.NotSearched...)
	}
	return l, err
}

func (rc *requestContext) listWarnings(status *failures.Status) []string {
	return slices.Concat(status.LeftOut, rc.storeWarnings(status))
}
