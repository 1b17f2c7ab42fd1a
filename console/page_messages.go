package console

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/pasted"
	"github.com/holdfast-mq/holdfast/internal/operations/returning"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file lists the stored messages that match a filter, for the page of messages and for a group's page. Messages
// are numbered in the order of their arrival. The first page pins the list to its newest message. Later ones are only
// counted, so rows do not move under the user, and a replay or a discard takes what the user has seen.

type messageList struct {
	// Filter is the user's input. Pinned selects the messages that Count counts: those up to the number UpTo. Newer
	// counts the matches that have arrived since.
	Filter failures.Filter `json:"filter"`
	Pinned failures.Filter `json:"pinned"`
	UpTo   int64           `json:"upto"`
	Count  failures.Count  `json:"count"`
	Newer  failures.Count  `json:"newer,omitzero"`

	Messages []failures.Summary `json:"messages"`
	Next     int64              `json:"next,omitempty"` // where the next page begins, or 0
	listColumns

	// These five say what the search could not see, as in [failures.Found].
	SearchedTo time.Time `json:"searched_to,omitzero"`
	Unread     int64     `json:"unread,omitempty"`
	LongBodies bool      `json:"long_bodies,omitempty"`

	UnreadableBodies int64            `json:"unreadable_bodies,omitempty"`
	Unchecked        triage.Unchecked `json:"unchecked,omitzero"`

	// FilterAsErrorText is set if a comparison in Filter, such as code=51, is also text in some errors. The user may
	// have pasted it from one of those.
	FilterAsErrorText pasted.Reading `json:"error_text,omitzero"`

	// Warnings name failed messages that the store may lack.
	Warnings []string `json:"warnings,omitempty"`

	// Scope says what was read and what was not, so that an empty list is no false all-clear.
	Scope coverage.Scope `json:"scope,omitzero"`

	// Returning has the matches among the held and retrying messages, which are on a broker. It is only set if the
	// filter looks for a certain message, as by an id or a word.
	Returning *returning.Matches `json:"returning,omitempty"`

	NotSearched []string `json:"-"` // what that search has left out

	// Wider lists broader filters that find something, if this one does not.
	Wider []filterSuggestion `json:"wider,omitempty"`

	AfterFirstPage bool `json:"-"`
	MayOperate     bool `json:"-"`
	GroupHasHeld   bool `json:"-"` // the group also has held messages, which a replay of the whole group takes too
}

// IncludesSent reports whether a replay of the list would send messages that were sent once already.
func (l messageList) IncludesSent() bool {
	replay := failures.Request{Kind: failures.Replay, Filter: l.Filter}
	return len(replay.Again()) > 0 // the states of such messages that the filter names
}

type filterSuggestion struct {
	Change string          `json:"change"` // how it differs from the user's filter, such as "in all states"
	Filter failures.Filter `json:"filter"`
	Count  failures.Count  `json:"count"`
}

// combineFilters returns a filter for the messages that match both. If the user's filter is invalid, it returns that
// alone, so that the search reports the error. Otherwise an input such as "OR x" would become valid once it follows the
// page's filter.
func combineFilters(pageFilter, userFilter failures.Filter) failures.Filter {
	if _, err := userFilter.States(); err != nil { // States is called only to validate the filter
		return userFilter
	}
	return failures.Filter(strings.TrimSpace(string(pageFilter + " " + userFilter)))
}

// andNumber narrows f by a field that has a number as its value, as in upto:12.
func andNumber(f failures.Filter, field string, n int64) failures.Filter {
	return f.And(field, fmt.Sprint(n))
}

// listMessages lists the messages that match both the request's filter and pageFilter, which may be empty. readMore may
// add details about the listed messages. It runs together with the list's last queries, so that they share round trips.
// It is not called if the first page is empty.
func (rc *requestContext) listMessages(pageFilter failures.Filter, readMore func(*messageList) error) (l messageList, err error) {
	l = messageList{
		Filter: rc.params.filter(), UpTo: rc.params.number("upto"), Messages: []failures.Summary{},
		AfterFirstPage: rc.params.number("from") != 0, MayOperate: rc.user.Role() >= Operator,
	}
	if pageFilter != "" {
		l.Filter = l.Filter.Without("group") // a filter with two groups would select the messages of either group
	}
	f := combineFilters(pageFilter, l.Filter)
	if rc.params.flag("exact") { // a program wants its filter as it is written, without guesses or suggestions
		return fillList(rc, l, pageFilter, f, readMore)
	}
	// If the filter's comparisons match nothing, but errors have that text, the list shows those messages instead.
	l.FilterAsErrorText, err = pasted.Resolve(rc.ctx, rc.scopedStore.Messages, f, rc.findMessages)
	if err != nil {
		return l, err
	}
	if !l.FilterAsErrorText.Listed {
		return fillList(rc, l, pageFilter, f, readMore)
	}
	l, err = fillList(rc, l, pageFilter, l.FilterAsErrorText.Filter, readMore)
	l.Unchecked = l.FilterAsErrorText.Unchecked
	if rc.isAPI { // a script could pass Pinned on to a discard, without seeing that this filter is a guess
		l.Pinned = ""
	}
	return l, err
}

// fillList searches for f, and completes l with the result. It needs pageFilter only to suggest other filters if the
// list is empty.
func fillList(rc *requestContext, l messageList, pageFilter, f failures.Filter, readMore func(*messageList) error) (_ messageList, err error) {
	messages := rc.scopedStore.Messages
	if l.UpTo != 0 {
		// The request is for a list that was pinned earlier.
		if l.Newer, err = messages.Count(rc.ctx, andNumber(f, "after", l.UpTo)); err != nil {
			return l, err
		}
		f = andNumber(f, "upto", l.UpTo)
	}
	searchCtx, uncheckedMessages := unchecked.Collect(rc.ctx)
	found, err := rc.findMessages(searchCtx, f, rc.params.paging())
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
		// Next is set if the search has run out of time, and then each suggestion would too.
		if found.Next == 0 && !rc.params.flag("exact") {
			l.Wider = suggestFilters(rc, pageFilter, l.Filter)
		}
		err = loadColumns()
		return l, err
	}
	// Pin the list to the newest message of its first page. A later page without "upto" keeps the plain filter.
	l.Pinned = f
	if !l.AfterFirstPage {
		l.UpTo = cmp.Or(l.UpTo, found.Items[0].Number)
	}
	if l.UpTo != 0 {
		l.Pinned = f.Pinned(time.Now(), l.UpTo)
	}
	count := func() (err error) {
		if l.Next != 0 || l.AfterFirstPage { // otherwise this page has all matches
			l.Count, err = messages.Count(searchCtx, l.Pinned)
			l.Unchecked = triage.Unchecked(uncheckedMessages.Count())
		}
		l.Count.N = max(l.Count.N, int64(len(found.Items))) // a count that has run out of time may be too low
		return err
	}
	err = sqldb.Together(rc.ctx, loadColumns, count, func() error { return readMore(&l) })
	return l, err
}

// findMessages searches for a few seconds. With the parameter "whole", it goes on until the page is full.
func (rc *requestContext) findMessages(ctx context.Context, f failures.Filter, p failures.Paging) (failures.Found, error) {
	if !rc.params.flag("whole") {
		return rc.scopedStore.Messages.List(ctx, f, p)
	}
	rc.changeToken = "" // turns off the page's updates, each of which would scan the store again
	return rc.scopedStore.Messages.Search(ctx, f, p)
}

// suggestFilters returns broader versions of f that match something: in all states, or without one of its parts.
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

// withoutPart returns f without its part at index i.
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
	// The scope is that of the store, plus the gaps that the search has reported.
	searchGaps := l.Scope.NotRead
	l.Scope = rc.listScope(&status)
	l.Scope.AddGap(searchGaps...)
	if err != nil || rc.params.flag("exact") { // the holdfast command sends many "exact" requests for one list
		return l, err
	}
	l.Returning = rc.searchReturning(l.Filter, &status.Policy)
	if l.Returning != nil {
		l.NotSearched = slices.Concat(l.Returning.NotSearched, coverage.Hidden(&status.Policy))
		l.Scope.AddGap(l.NotSearched...)
	}
	return l, err
}

// listWarnings says which failed messages no search of the store can find.
func (rc *requestContext) listWarnings(status *failures.Status) []string {
	return slices.Concat(status.LeftOut, rc.storeWarnings(status))
}
