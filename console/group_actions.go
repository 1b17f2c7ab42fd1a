package console

import (
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
)

// These handlers let an operator add notes to a group, join two groups that have one cause, and split a group that
// hides several.

// annotateGroup changes those notes of a group that the request has, and leaves the others.
func annotateGroup(rc *requestContext) (actionResult, error) {
	a := failures.Annotation{
		Owner:    optionalParam(rc, "owner", rc.params.text("owner")),
		Note:     optionalParam(rc, "note", rc.params.text("note")),
		Link:     optionalParam(rc, "link", rc.params.text("link")),
		Resolved: optionalParam(rc, "resolved", rc.params.flag("resolved")),
		Mute:     optionalParam(rc, "mute", parseParam(&rc.params, "mute", "a duration such as 8h", timetext.Duration)),
		Team:     optionalParam(rc, "team", rc.params.text("team")),
	}
	return changeGroup(rc, func(id string) error { return rc.scopedStore.Groups.Annotate(rc.ctx, id, a, rc.whoAndWhy()) })
}

func joinGroup(rc *requestContext) (actionResult, error) {
	return changeGroup(rc, func(id string) error {
		return rc.scopedStore.Groups.Join(rc.ctx, id, rc.params.text("to"), rc.whoAndWhy())
	})
}

// unjoinGroup undoes a join. The store calls that parting.
func unjoinGroup(rc *requestContext) (actionResult, error) {
	return changeGroup(rc, func(id string) error { return rc.scopedStore.Groups.Part(rc.ctx, id, rc.whoAndWhy()) })
}

// splitGroup makes a group for each value of a field. Without a field, it splits by a varying part of the error: the
// group's title has a # for each such part, and the parameter "blank" says which one.
func splitGroup(rc *requestContext) (actionResult, error) {
	blank := int(rc.params.number("blank"))
	_, err := changeGroup(rc, func(id string) error {
		if field := strings.TrimSpace(rc.params.text("field")); field != "" {
			return rc.scopedStore.Groups.SplitBy(rc.ctx, id, field, rc.whoAndWhy())
		}
		return rc.scopedStore.Groups.Split(rc.ctx, id, blank, rc.whoAndWhy())
	})
	return actionResult{Location: "failures"}, err // to the list of groups, and not to this group's page
}

// changeGroup applies change to the group that the path names, and leads back to the group's page. It changes nothing
// after an invalid parameter, which [requestContext.handle] then reports.
func changeGroup(rc *requestContext, change func(id string) error) (actionResult, error) {
	g, err := rc.scopedStore.Groups.Get(rc.ctx, rc.r.PathValue("group"))
	if err != nil || rc.params.err != nil {
		return actionResult{}, err
	}
	// The path's id may differ from g.ID, as for a group that was joined to g. The change is for the path's group.
	err = change(rc.r.PathValue("group"))
	return actionResult{Location: fmt.Sprint("failures/", g.ID)}, err
}

// optionalParam returns a pointer to value, or nil if the request does not have the parameter.
func optionalParam[T any](rc *requestContext, name string, value T) *T {
	if !rc.params.form.Has(name) {
		return nil
	}
	return &value
}
