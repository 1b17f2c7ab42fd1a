package searchcmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
)

// A person names a stored message by its id, or by the number that the failure store has given it. This file finds the
// message that is meant.

// ResolveMessage returns the store's number for the message that ref names, by that number or by its id. An id may
// consist of digits too. If both readings fit, the number wins, with a warning.
func ResolveMessage(ctx context.Context, session *storesession.Session, ref string) (int64, error) {
	n, err := strconv.ParseInt(ref, 10, 64)
	isStoreNumber := err == nil && ref[0] >= '1' && n <= session.Snapshot.Newest // no sign, and no leading zero
	if !isStoreNumber {
		return findMessage(ctx, session, "", ref)
	}
	byID := failures.Filter("state:all").And("id", ref)
	others, err := session.Messages.Count(ctx, byID)
	if others.N > 0 {
		session.Warnf("%d is taken as a number in the store, but it is an id, too: %s", n, session.Command("messages", byID))
	} else {
		warnIfOthersContain(ctx, session, ref)
	}
	return n, err
}

// warnIfOthersContain warns if other messages contain the number, because the user may have meant an order's number,
// and not the store's. It ignores short numbers, which occur in most messages.
func warnIfOthersContain(ctx context.Context, session *storesession.Session, number string) {
	const minDigits = 3
	if len(number) < minDigits {
		return
	}
	byWord := failures.Filter("state:all").And("", number)                     // no field means a phrase to search for
	found, _ := session.Messages.Search(ctx, byWord, failures.Paging{Size: 2}) // an error only costs the warning
	if slices.ContainsFunc(found.Items, func(m failures.Summary) bool { return fmt.Sprint(m.Number) != number }) {
		session.Warnf("%s is taken as a number in the store, but other messages contain it: %s", number, session.Command("messages", byWord))
	}
}

// indexedIDPrefix is how many characters of a long id the store accepts in place of the whole id. It finds no prefix of
// another length.
const indexedIDPrefix = 8

// findMessage returns the number of the message that ref names, among those that match within. ref is an id, the start
// of one, or a number written as #12. A message that fails again after a replay keeps its id, so the newest with that
// id wins.
func findMessage(ctx context.Context, session *storesession.Session, within failures.Filter, ref string) (int64, error) {
	within = within.And("state", "all")
	f := within.And("id", ref)
	if n, ok := strings.CutPrefix(ref, "#"); ok {
		f = within.And("number", n)
	}
	found, err := session.Messages.Search(ctx, f, failures.Paging{})
	if err == nil && len(found.Items) == 0 && len(ref) > indexedIDPrefix { // ref may be a longer start of an id
		f = within.And("id", ref[:indexedIDPrefix])
		found, err = session.Messages.Search(ctx, f, failures.Paging{Size: storebackend.MaxPageSize})
		found.Items = slices.DeleteFunc(found.Items, func(m failures.Summary) bool { return !strings.HasPrefix(m.ID, ref) })
	}
	matches := found.Items
	switch {
	case err != nil:
		return 0, err
	case len(matches) == 0:
		session.WarnIfIncomplete()
		return 0, cmdutil.Incomplete("no such message was found in the store. To search errors, headers and bodies: " + session.Command("messages", within.And("", ref)))
	case slices.ContainsFunc(matches, func(m failures.Summary) bool { return m.ID != matches[0].ID }):
		return 0, cmdutil.Incomplete("several messages fit, so name one by its number: " + session.Command("messages", f))
	case len(matches) > 1:
		session.Notef("this is the newest with that id; all of them: %s", session.Command("messages", f))
	}
	return matches[0].Number, nil
}
