package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/failed"
	"github.com/holdfast-mq/holdfast/internal/operations/pasted"
	"github.com/holdfast-mq/holdfast/internal/operations/returning"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file lists the messages that match a filter, for the page of messages and for a group's page. Stored messages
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
	answered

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

	searched failures.Filter // Filter, with the conditions of the page
}

// HeldRows returns the held messages that the page lists.
func (l messageList) HeldRows() (rows []heldRow) {
	for _, m := range l.Answer.HeldMessages {
		row := heldRow{HeldMessage: m, Cells: make([]string, len(l.Columns))}
		for i := 0; l.MayOperate && m.Fields != nil && i < len(l.Columns); i++ {
			row.Cells[i] = columns.Cell(m.Fields, l.Columns[i])
		}
		rows = append(rows, row)
	}
	return rows
}

// Rows returns all messages on the page, the stored ones first.
func (l messageList) Rows() []failures.Summary {
	rows := slices.Clone(l.Messages)
	for _, m := range l.Answer.HeldMessages {
		rows = append(rows, m.Summary)
	}
	return rows
}

// Selection is the filter for an action on the whole list. Without stored messages, a list is not pinned.
func (l messageList) Selection() failures.Filter { return cmp.Or(l.Pinned, l.searched, "state:failed") }

// StillReturning returns the matches on the brokers that are not among the list's held messages.
func (l messageList) StillReturning() *returning.Matches {
	return l.Returning.Beyond(l.Answer.HeldMessages, l.Answer.HeldCount)
}

// IncludesSent reports whether a replay of the list would send messages that were sent once already.
func (l messageList) IncludesSent() bool {
	replay := failures.Request{Kind: failures.Replay, Filter: l.Filter}
	return len(replay.Again()) > 0 // the states of such messages that the filter names
}

type filterSuggestion struct {
	Change string             `json:"change"` // how it differs from the user's filter, such as "in all states"
	Filter failures.Filter    `json:"filter"`
	Count  failures.Count     `json:"count"` // of the stored messages
	All    queues.FailedCount `json:"all"`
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
// It is not called if the first page has no stored message.
func (rc *requestContext) listMessages(lister failed.Lister, pageFilter failures.Filter, readMore func(*messageList) error) (l messageList, err error) {
	l = messageList{
		Filter: rc.params.filter(), UpTo: rc.params.number("upto"), Messages: []failures.Summary{},
		AfterFirstPage: rc.params.number("from") != 0, MayOperate: rc.user.Role() >= Operator,
	}
	if pageFilter != "" {
		l.Filter = l.Filter.Without("group") // a filter with two groups would select the messages of either group
	}
	f := combineFilters(pageFilter, l.Filter)
	if rc.params.flag("exact") { // a program wants its filter as it is written, without guesses or suggestions
		return fillList(rc, lister, l, pageFilter, f, readMore)
	}
	// If the filter's comparisons match nothing, but errors have that text, the list shows those messages instead.
	l.FilterAsErrorText, err = pasted.Resolve(rc.ctx, rc.scopedStore.Messages, f, rc.findStored)
	if err != nil {
		return l, err
	}
	if !l.FilterAsErrorText.Listed {
		return fillList(rc, lister, l, pageFilter, f, readMore)
	}
	l, err = fillList(rc, lister, l, pageFilter, l.FilterAsErrorText.Filter, readMore)
	l.Unchecked = l.FilterAsErrorText.Unchecked
	if rc.isAPI { // a script could pass Pinned on to a discard, without seeing that this filter is a guess
		l.Pinned = ""
	}
	return l, err
}

// fillList searches for f, and completes l with the result. It needs pageFilter only to suggest other filters if the
// list is empty.
func fillList(rc *requestContext, lister failed.Lister, l messageList, pageFilter, f failures.Filter, readMore func(*messageList) error) (_ messageList, err error) {
	if l.UpTo != 0 { // the request is for a list that was pinned earlier
		if l.Newer, err = rc.scopedStore.Messages.Count(rc.ctx, andNumber(f, "after", l.UpTo)); err != nil {
			return l, err
		}
	}
	l.searched = f
	var storedFields map[int64]columns.Row
	list, err := lister.Messages(rc.ctx, failed.MessageQuery{
		Filter: f, Paging: rc.params.paging(), UpTo: l.UpTo, Quick: !rc.searchesToTheEnd(),
		WithStored: func(list *failed.MessageList) error {
			l.setStored(list)
			return sqldb.Together(rc.ctx, func() (err error) {
				storedFields, err = l.loadFields(rc)
				return err
			}, func() error { return readMore(&l) })
		},
	})
	if err != nil {
		return l, err
	}
	l.setStored(&list)
	const withRows = true
	l.answered = newAnswered(list.Answer, withRows)
	l.Scope.AddSearch(&list.Found)
	l.Scope = list.Scope(l.Scope)
	// Next is set if the search has run out of time, and then each suggestion would too.
	if l.All.Failed <= 0 && l.Next == 0 && !l.AfterFirstPage && !rc.params.flag("exact") {
		l.Wider = suggestFilters(rc, lister, pageFilter, l.Filter)
	}
	return l, l.chooseColumns(rc, storedFields)
}

// setStored sets the fields that are about the stored messages.
func (l *messageList) setStored(list *failed.MessageList) {
	l.Pinned = list.Pinned
	l.UpTo = list.UpTo
	l.Count = list.Stored
	l.Messages = append([]failures.Summary{}, list.Found.Items...)
	l.Next = list.Found.Next
	l.SearchedTo = list.Found.SearchedTo
	l.Unread = list.Found.Unread
	l.LongBodies = list.Found.LongBodies
	l.UnreadableBodies = list.Found.UnreadableBodies
	l.Unchecked = list.Found.Unchecked
}

// searchesToTheEnd reports whether the parameter "whole" asks to search until the page is full, and not only for a few
// seconds.
func (rc *requestContext) searchesToTheEnd() bool {
	if rc.params.flag("whole") {
		rc.changeToken = "" // turns off the page's updates, each of which would scan the store again
	}
	return rc.params.flag("whole")
}

// findStored searches the store for as long as the request allows.
func (rc *requestContext) findStored(ctx context.Context, f failures.Filter, p failures.Paging) (failures.Found, error) {
	if rc.searchesToTheEnd() {
		return rc.scopedStore.Messages.Search(ctx, f, p)
	}
	return rc.scopedStore.Messages.List(ctx, f, p)
}

// suggestFilters returns broader versions of f that match something: in all states, or without one of its parts.
func suggestFilters(rc *requestContext, lister failed.Lister, pageFilter, f failures.Filter) (all []filterSuggestion) {
	try := func(change string, other failures.Filter) {
		answer, err := lister.With(failed.ReadNever).Count(rc.ctx, combineFilters(pageFilter, other))
		if err == nil && answer.All().Failed > 0 {
			all = append(all, filterSuggestion{change, other, answer.Stored, answer.All()})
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
	l, err := rc.listMessages(rc.failedLister(nil), "", func(*messageList) error { return nil })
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

// Messages with one error look alike in a list. So for operators, a list has columns with fields from the messages'
// bodies and headers: those that the user has chosen, or else those that differ.

// listColumns are the fields that a list shows. A message's cells are empty unless the user operates its queue.
type listColumns struct {
	Columns []string   `json:"columns,omitempty"`
	Cells   [][]string `json:"cells,omitempty"` // a row for each message

	// Fields and Compared are only set for the parameter "fields". Fields has all values of each message, and Compared
	// has those that the filter compares, as in body.qty>3. Both go by the message's number.
	Fields   map[int64]map[string]string `json:"fields,omitempty"`
	Compared map[int64]string            `json:"compared,omitempty"`

	Offered []string `json:"-"` // further fields that the user can add as columns
}

// loadFields reads the fields of the stored messages in the list, if the user gets any.
func (l *messageList) loadFields(rc *requestContext) (rows map[int64]columns.Row, err error) {
	// With "exact", a program says that it wants only the columns that it has asked for.
	wantsNone := rc.params.flag("exact") && rc.params.text("columns") == "" && !rc.params.flag("fields")
	if !l.MayOperate || len(l.Messages) == 0 || wantsNone {
		return nil, nil
	}
	rows, err = rc.storeFor(Operator).Messages.Fields(rc.ctx, l.Messages)
	if rc.params.flag("fields") && err == nil {
		l.Fields = rows
		l.Compared, err = rc.comparedValues(l.searched, l.Messages)
	}
	return rows, err
}

// chooseColumns sets the columns and their cells. stored is from [messageList.loadFields].
func (l *messageList) chooseColumns(rc *requestContext, stored map[int64]columns.Row) error {
	const maxAutomatic, maxOffered = 4, 30
	chosen, err := columns.Parse(rc.params.form["columns"]...)
	if err != nil {
		return httpErrorf(http.StatusBadRequest, "%v", err)
	}
	rows := stored
	if !rc.isAPI { // the API has the fields of each held message instead
		rows = l.Answer.WithHeldFields(stored)
	}
	if stored == nil && len(rows) == 0 {
		return nil
	}
	c := &l.listColumns
	c.Columns = chosen
	if len(chosen) == 0 {
		c.Columns = columns.Differing(rows, maxAutomatic)
	}
	c.Offered = slices.DeleteFunc(columns.Names(rows, maxOffered), func(name string) bool {
		return slices.Contains(c.Columns, name) || strings.Contains(name, ",") // a comma would split the parameter
	})
	for _, m := range l.Messages {
		cells := make([]string, len(c.Columns))
		if row, permitted := rows[m.Number]; permitted {
			for i, name := range c.Columns {
				cells[i] = columns.Cell(row, name)
			}
		}
		c.Cells = append(c.Cells, cells)
	}
	return nil
}

// Varies says which of the list's fixed columns differ between its rows. The page states the others once, above the
// list. With a single row, all count as different.
func (l messageList) Varies() map[string]bool {
	varies := map[string]bool{}
	rows := l.Rows()
	for _, m := range rows {
		first := &rows[0]
		for name, differs := range map[string]bool{
			"error": m.Error != first.Error, "queue": m.Queue != first.Queue, "type": m.MessageType != first.MessageType,
			"attempts": m.Attempts != first.Attempts, "host": m.Host != first.Host,
		} {
			varies[name] = varies[name] || differs || len(rows) == 1
		}
	}
	return varies
}

// sampleValues returns the fields of the newest messages that the list's filter selects, in the queues that the user
// operates. more says that further messages may match.
func (rc *requestContext) sampleValues(l *messageList) (rows map[int64]map[string]string, more bool, err error) {
	hasAllMatches := l.Next == 0
	ranOutOfTime := !l.SearchedTo.IsZero()
	if !l.AfterFirstPage && (hasAllMatches || ranOutOfTime) { // a second search would find no more, and may be slow
		rows, err = rc.storeFor(Operator).Messages.Fields(rc.ctx, l.Messages)
		return rows, l.Next != 0, err
	}
	return rc.storeFor(Operator).Messages.Sample(rc.ctx, l.Pinned) // the filter, without messages that have come since
}

// ShowsIDs reports whether the list needs a column of ids. The column is left out if fields tell the messages apart,
// and the ids say nothing. That is so if Holdfast has parked all the messages, because it then makes up their ids.
func (l messageList) ShowsIDs() bool {
	notParkedByHoldfast := func(m failures.Summary) bool { return !broker.Reason(m.Reason).Valid() } // Messages has no held ones
	return len(l.Columns) == 0 || slices.ContainsFunc(l.Messages, notParkedByHoldfast)
}

// comparedValues returns, by message number, the values that a filter such as body.qty>3 compares. Only operators get
// them.
func (rc *requestContext) comparedValues(f failures.Filter, sample []failures.Summary) (map[int64]string, error) {
	if rc.user.Role() < Operator {
		return nil, nil
	}
	return rc.storeFor(Operator).Messages.Compared(rc.ctx, f, sample)
}

// An empty list must not pass for an all-clear if some failed messages could not be read. So a list of messages or
// of groups has a [coverage.Scope], which says what was read and what was not.

// temporaryCopy is how a scope names a store that only has copies of the messages on a broker.
const temporaryCopy = "this copy"

// listScope returns the part of the scope that is the same for every list of the user's messages.
func (rc *requestContext) listScope(status *failures.Status) (s coverage.Scope) {
	banner := rc.copyBanner() // nil unless the store is a temporary copy
	if banner == nil {
		return rc.storeCoverage(status)
	}
	s.AddRead(temporaryCopy)
	s.AddGapIf(banner.Partial(), coverage.PartialCopy)
	return s
}

// Empty returns the sentence for a list without messages.
func (l messageList) Empty() string { return emptyListText(l.Scope, l.Filter) }

// Empty returns the sentence for a list without groups.
func (l groupList) Empty() string { return emptyListText(l.Scope, l.Filter) }

// emptyListText says "no parked messages" instead of "no failed messages" for a temporary copy. Failed messages may
// also wait in hold queues, which such a copy does not read.
func emptyListText(scope coverage.Scope, filter failures.Filter) string {
	if filter == "" && slices.Contains(scope.Read, temporaryCopy) {
		return scope.Empty(coverage.Parked)
	}
	isFiltered := filter != ""
	return scope.Empty(coverage.Messages(isFiltered))
}
