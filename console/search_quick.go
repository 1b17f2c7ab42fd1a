package console

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// The search box on every page takes whatever somebody has pasted: an id, a filter, or the text of an error.

const groupIDLength = 12

// quickSearch leads to the message if there is exactly one match, to a group if the input is its id, and otherwise to
// the list of matches.
func quickSearch(rc *requestContext) (actionResult, error) {
	f, found, err := rc.searchPasted()
	if err == nil && len(found.Items) == 1 && found.Next == 0 && !comparisonLeftOut(f, found) && !rc.alsoReturning(f) {
		return actionResult{Location: fmt.Sprint("messages/", found.Items[0].Number, "?found=", url.QueryEscape(string(f)))}, nil
	}
	// Elsewhere four characters name a group. Here only the whole id does, because a short one may be an order number.
	if id := strings.TrimSpace(string(rc.params.filter())); len(found.Items) == 0 && len(id) == groupIDLength {
		if g, err := rc.scopedStore.Groups.Get(rc.ctx, id); err == nil {
			return actionResult{Location: "failures/" + g.ID}, nil
		}
	}
	return actionResult{Location: "messages?q=" + url.QueryEscape(string(f))}, err
}

// comparisonLeftOut reports whether a filter with operators could not judge some messages, so that its one match may
// not be the only one. The list of matches says why.
func comparisonLeftOut(f failures.Filter, found failures.Found) bool {
	return found.Unchecked.Count > 0 && filter.HasOperators(string(f))
}
