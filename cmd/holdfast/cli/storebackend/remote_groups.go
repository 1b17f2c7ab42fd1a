package storebackend

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/consoleapi"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/advice"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/triage"
)

// remoteGroups calls the console's routes below "failures", which is the API's name for groups of failed messages.
type remoteGroups struct{ api *consoleapi.Client }

// remoteGroup is the console's JSON for one group, in a list or on the group's own page.
type remoteGroup struct {
	failures.Group
	Advice advice.Advice
	Common *columns.Common
}

type remoteGroupList struct {
	Failures  []remoteGroup
	Total     int // of groups, on all pages
	Next      int // the offset of the next page; 0 on the last one
	Messages  failures.Count
	Unchecked triage.Unchecked
}

// List reads page after page, up to limit. Groups are sorted by size, so two can swap pages between two requests. One
// of them then appears twice, and List skips the repetition. The other is missing from the list, although Total counts
// it.
func (gs remoteGroups) List(ctx context.Context, f failures.Filter, limit int) (list failures.GroupList, err error) {
	seen := map[string]bool{}
	for from := 0; ; {
		var page remoteGroupList
		err := gs.api.Get(ctx, "failures", params("q", f, "from", from, "size", min(limit-from, MaxPageSize), "unstored", "false"), &page)
		list.Total = max(list.Total, page.Total)
		list.Messages = page.Messages
		list.Unchecked = page.Unchecked
		for _, g := range page.Failures {
			if !seen[g.ID] {
				list.Groups = append(list.Groups, g.Group)
			}
			seen[g.ID] = true
		}
		hasNextPage := page.Next > from
		if err != nil || !hasNextPage || page.Next >= limit {
			return list, err
		}
		from = page.Next
	}
}

func (gs remoteGroups) Advice(ctx context.Context, _ *Snapshot, f failures.Filter, id string) (advice.Advice, error) {
	var page remoteGroupList
	err := gs.api.Get(ctx, "failures", params("q", f.Without("group").And("group", id), "size", 1, "unstored", "false"), &page)
	if len(page.Failures) == 0 {
		return advice.Advice{}, err
	}
	return page.Failures[0].Advice, err
}

// groupRoute returns the path of a group. It refuses an id such as "" or "..", which would lead to another route.
func groupRoute(id string) (string, error) {
	if strings.Trim(id, "./") == "" {
		return "", cmdutil.Usagef("name a group by at least four characters of its id")
	}
	return "failures/" + url.PathEscape(id), nil
}

// getPage requests the page of one group. The parameter "size" is how many of its messages the console lists, and so
// can compare for Common. With "exact", it suggests no columns for them.
func (gs remoteGroups) getPage(ctx context.Context, id string, query url.Values) (g remoteGroup, err error) {
	route, err := groupRoute(id)
	if err == nil {
		err = gs.api.Get(ctx, route, query, &g)
	}
	return g, err
}

func (gs remoteGroups) Get(ctx context.Context, id string) (failures.Group, error) {
	g, err := gs.getPage(ctx, id, params("exact", true, "size", 1))
	return g.Group, err
}

func (gs remoteGroups) Common(ctx context.Context, id string) (*columns.Common, error) {
	g, err := gs.getPage(ctx, id, params("exact", true, "size", columns.SampleSize))
	return g.Common, err
}

func (gs remoteGroups) change(ctx context.Context, id, action string, form url.Values) error {
	route, err := groupRoute(id)
	if err != nil {
		return err
	}
	return gs.api.Post(ctx, route+"/"+action, form, nil)
}

func setIfGiven[T any](form url.Values, name string, value *T) {
	if value != nil {
		form.Set(name, fmt.Sprint(*value))
	}
}

func (gs remoteGroups) Annotate(ctx context.Context, id string, a failures.Annotation, by failures.Act) error {
	form := params("why", by.Why)
	setIfGiven(form, "owner", a.Owner)
	setIfGiven(form, "note", a.Note)
	setIfGiven(form, "link", a.Link)
	setIfGiven(form, "resolved", a.Resolved)
	setIfGiven(form, "mute", a.Mute)
	setIfGiven(form, "team", a.Team)
	return gs.change(ctx, id, "notes", form)
}

func (gs remoteGroups) Join(ctx context.Context, id, to string, by failures.Act) error {
	return gs.change(ctx, id, "join", params("to", to, "why", by.Why))
}

func (gs remoteGroups) Part(ctx context.Context, id string, by failures.Act) error {
	return gs.change(ctx, id, "part", params("why", by.Why))
}

func (gs remoteGroups) Split(ctx context.Context, id string, placeholder int, by failures.Act) error {
	return gs.change(ctx, id, "split", params("blank", placeholder, "why", by.Why))
}

func (gs remoteGroups) SplitBy(ctx context.Context, id, field string, by failures.Act) error {
	return gs.change(ctx, id, "split", params("field", field, "why", by.Why))
}
