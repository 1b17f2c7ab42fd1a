package console

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

const groupIDLength = 12

// quickSearch takes whatever somebody has pasted. If that is not a filter, it is a text to search for.
func quickSearch(rc *requestContext) (actionResult, error) {
	f, found, err := rc.searchPasted()
	if err == nil && len(found.Items) == 1 && found.Next == 0 && !comparisonLeftOut(f, found) && !rc.alsoReturning(f) {
		return actionResult{Location: fmt.Sprint("messages/", found.Items[0].Number, "?found=", url.QueryEscape(string(f)))}, nil
	}
	// Only a whole id counts: its first four characters may be an order number.
	if id := strings.TrimSpace(string(rc.params.filter())); len(found.Items) == 0 && len(id) == groupIDLength {
		if g, err := rc.scopedStore.Groups.Get(rc.ctx, id); err == nil {
			return actionResult{Location: "failures/" + g.ID}, nil
		}
	}
	return actionResult{Location: "messages?q=" + url.QueryEscape(string(f))}, err
}

// comparisonLeftOut reports whether the only match may not be the only one. The list says why.
func comparisonLeftOut(f failures.Filter, found failures.Found) bool {
	return found.Unchecked.Count > 0 && filter.HasOperators(string(f))
}
