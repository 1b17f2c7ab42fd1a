package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
)

// Two people may write the notes of a group at the same time. So the form also sends each text as it was shown, such as
// previous_note. Only the texts that the user has changed are saved, and none over a text that they have not seen.

// annotateGroup changes those notes of a group that the request has, and leaves the others.
func annotateGroup(rc *requestContext) (actionResult, error) {
	id := rc.r.PathValue("group")
	a := failures.Annotation{
		Owner: optionalText(rc, "owner"), Link: optionalText(rc, "link"), Team: optionalText(rc, "team"),
		Note: optionalText(rc, "note"), PreviousNote: optionalText(rc, "previous_note"),
		Resolved: optionalParam(rc, "resolved", rc.params.flag("resolved")),
		Mute:     optionalParam(rc, "mute", parseParam(&rc.params, "mute", "a duration such as 8h", timetext.Duration)),
	}
	g, err := rc.scopedStore.Groups.Get(rc.ctx, id)
	if err := cmp.Or(rc.params.err, err); err != nil {
		return actionResult{}, err
	}
	result := actionResult{Location: "failures/" + g.ID}
	if !rc.isAPI && a.PreviousNote != nil {
		return result, saveNotesForm(rc, &g, a)
	}
	if a.PreviousNote == nil {
		for _, note := range g.ReplacedNotes(a) {
			result.Warnings = append(result.Warnings, fmt.Sprintf("this has replaced the note %q", note))
		}
	}
	return result, rc.scopedStore.Groups.Annotate(rc.ctx, id, a, rc.whoAndWhy())
}

// refusedNotes is the error of a form that was not saved, and the view of the page that shows that form again.
type refusedNotes struct {
	error
	Group   string
	Team    *string
	Current failures.Notes // what the group has now
	Typed   failures.Notes // the same, with the user's changes
	Theirs  failures.Notes // the texts that both the user and somebody else have changed, as that person has saved them
}

var errNotesChanged = httpErrorf(http.StatusConflict, "somebody else has changed this since you opened the page")

// saveNotesForm saves the texts of a that the user has changed.
func saveNotesForm(rc *requestContext, g *failures.Group, a failures.Annotation) error {
	form := &refusedNotes{Group: g.ID, Team: a.Team, Current: g.Notes}
	if i := slices.IndexFunc(g.Teams, func(t failures.TeamNotes) bool { return a.Team != nil && t.Team == *a.Team }); i >= 0 {
		form.Current = g.Teams[i].Notes
	}
	form.Typed = form.Current
	changeOf := func(name string, text, theirs *string) *string {
		typed, previous, current := optionalText(rc, name), optionalText(rc, "previous_"+name), asInForm(*text)
		if typed == nil || previous == nil {
			return typed
		}
		if *typed == *previous || *typed == current {
			return nil
		}
		if current != *previous {
			*theirs = cmp.Or(*text, "(removed)")
		}
		*text = *typed
		return typed
	}
	a.Owner = changeOf("owner", &form.Typed.Owner, &form.Theirs.Owner)
	a.Link = changeOf("link", &form.Typed.Link, &form.Theirs.Link)
	a.Note = changeOf("note", &form.Typed.Note, &form.Theirs.Note)
	a.PreviousNote = &form.Current.Note
	switch {
	case form.Theirs != failures.Notes{}:
		form.error = errNotesChanged
	case a == failures.Annotation{Team: a.Team, PreviousNote: a.PreviousNote}: // there is nothing to save
	default:
		form.error = rc.scopedStore.Groups.Annotate(rc.ctx, rc.r.PathValue("group"), a, rc.whoAndWhy())
	}
	if form.error == nil {
		return nil
	}
	return form
}

// asInForm returns a text as a form that shows it sends it back.
func asInForm(text string) string { return withUnixLines(escapeInvisible(text)) }

func withUnixLines(text string) string {
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
}

func (form *refusedNotes) Unwrap() error { return form.error }

// Why is for the page. The text of an unexpected error stays in the log.
func (form *refusedNotes) Why() string { return httpErrorOf(form.error).text }

// askAboutNotes shows a form that was refused again, so that nothing that the user has typed is lost. It reports whether
// it has written that page.
func askAboutNotes(rc *requestContext, err error) bool {
	form, isRefused := errors.AsType[*refusedNotes](err)
	if !isRefused {
		return false
	}
	failure := httpErrorOf(form.error)
	if failure.cause != nil {
		rc.Logger.Error("holdfast: the console could not save a note", "error", failure.cause)
	}
	return rc.render(failure.status, "notes", form) == nil
}

// optionalText returns a parameter, or nil if the request does not have it. A browser ends lines with CRLF.
func optionalText(rc *requestContext, name string) *string {
	if rc.isAPI {
		return optionalParam(rc, name, rc.params.text(name))
	}
	return optionalParam(rc, name, withUnixLines(rc.params.text(name)))
}

// optionalParam returns a pointer to value, or nil if the request does not have the parameter.
func optionalParam[T any](rc *requestContext, name string, value T) *T {
	if !rc.params.form.Has(name) {
		return nil
	}
	return &value
}
