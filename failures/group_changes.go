package failures

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/message/redact"
)

// This file has the changes that people make to groups: notes, joins and splits. A joined group keeps its messages, and
// is listed under its root, the group to which it was joined. A split moves messages into new groups, called parts.

// findWritableGroup is findGroup, but refuses a group that also occurs in queues which the caller may not see.
func findWritableGroup(t *tx, id string) (*groupRecord, error) {
	g, err := findGroup(t, id)
	if err != nil {
		return nil, err
	}
	return g, t.scope.checkWritable(t, g)
}

// change lets do change a group, saves it, and records the action in the audit log, with the detail that do returns.
func (gs Groups) change(ctx context.Context, id string, by Act, action string, do func(*tx, *groupRecord) (detail string, err error)) error {
	return by.transact(ctx, gs.db, "changing a group", func(t *tx) error {
		g, err := findWritableGroup(t, id)
		if err != nil {
			return err
		}
		// With teams, the event names the group's queues, which decide who sees it. A root includes its joined groups.
		var sources []Source
		if t.hasTeams() {
			isOfOtherGroup := func(b *namedBin) bool { return g.ID != g.Root && b.group != g.ID }
			sources = sourcesOf(slices.DeleteFunc(binsOfGroups(t, g.Root), isOfOtherGroup))
		}
		detail, err := do(t, g)
		if err == nil {
			g.saveChanged(t)
			by.auditFor(t, sources, Event{Action: action, Group: g.ID, Detail: detail})
		}
		return err
	})
}

// saveChanged saves a group that a person has changed. Such a group is no longer joined to similar ones automatically.
func (g *groupRecord) saveChanged(t *tx) {
	g.Joinable = false
	g.save(t)
}

// Annotation changes the [Notes] of a group. A field that is nil changes nothing. A Mute of 0 ends a mute.
type Annotation struct {
	Owner, Note, Link *string
	Resolved          *bool
	Mute              *time.Duration

	// Team limits the change to the notes of one team, or with "" to those of the queues without a team.
	// With nil, it is for each team that the store's scope has in the group.
	Team *string
}

// Annotate changes the notes of a group. None of them affects its messages or silences a Prometheus alert.
func (gs Groups) Annotate(ctx context.Context, id string, a Annotation, by Act) error {
	return by.transact(ctx, gs.db, "changing a group", func(t *tx) error {
		g, err := findGroup(t, id)
		if err != nil {
			return err
		}
		switch {
		case g.Root != g.ID:
			return errorf(ErrConflict, "group %s was joined to group %s: change that one", g.ID, g.Root)
		case a == Annotation{Team: a.Team}: // all other fields are nil
			return errorf(ErrInvalid, "say what to change in group %s", g.ID)
		case t.hasTeams():
			err = annotateTeams(t, g, a, by)
		case a.Team != nil && *a.Team != "":
			return errorf(ErrInvalid, "this store has no teams")
		default:
			err = g.annotate(t, a, by)
		}
		if err == nil {
			g.saveChanged(t)
		}
		return err
	})
}

// annotate changes the notes of a group in a store without teams.
func (g *groupRecord) annotate(t *tx, a Annotation, by Act) error {
	if err := t.scope.checkWritable(t, g); err != nil {
		return err
	}
	detail := a.applyTo(&g.Notes, by, t.Now)
	by.audit(t, Event{Action: "group changed", Group: g.ID, Detail: detail})
	return nil
}

// applyTo changes the notes, and describes the changes for the audit log.
func (a Annotation) applyTo(notes *Notes, by Act, now time.Time) string {
	var changes []string
	set := func(name string, field, to *string) {
		if to != nil {
			*field = sanitize(*to, maxNote)
			changes = append(changes, fmt.Sprintf("%s %q", name, *field))
		}
	}
	set("owner", &notes.Owner, a.Owner)
	set("note", &notes.Note, a.Note)
	set("link", &notes.Link, a.Link)
	switch {
	case a.Resolved == nil: // unchanged
	case *a.Resolved:
		notes.ResolvedBy = by.By
		notes.ResolvedAt = now
		changes = append(changes, "resolved")
	default:
		notes.ResolvedBy = ""
		notes.ResolvedAt = time.Time{}
		changes = append(changes, "reopened")
	}
	if a.Mute != nil {
		notes.MutedUntil = now.Add(*a.Mute)
		changes = append(changes, fmt.Sprintf("muted for %v", *a.Mute))
	}
	return strings.Join(changes, ", ")
}

// Join shows a group as part of another one, with all its later failures.
func (gs Groups) Join(ctx context.Context, id, to string, by Act) error {
	return gs.change(ctx, id, by, "group joined", func(t *tx, g *groupRecord) (string, error) {
		other, err := findWritableGroup(t, to)
		if err != nil {
			return "", err
		}
		if other.Root == g.Root {
			return "", errorf(ErrConflict, "%s and %s are one group already", g.ID, other.ID)
		}
		// The groups that were joined to g go with it.
		for _, member := range queryRecords[groupRecord](t, `SELECT record FROM {groups} WHERE root = $1`, g.ID) {
			member.Root = other.Root
			member.save(t)
		}
		g.Root = other.Root
		other.saveChanged(t)
		return "to " + g.Root, nil
	})
}

// Part separates a group from the one that it was joined to. It undoes [Groups.Join].
func (gs Groups) Part(ctx context.Context, id string, by Act) error {
	return gs.change(ctx, id, by, "group parted", func(_ *tx, g *groupRecord) (string, error) {
		if g.Root == g.ID {
			return "", errorf(ErrConflict, "group %s is not joined to another one", g.ID)
		}
		from := g.Root
		g.Root = g.ID
		g.Earlier = nil // it also leaves the groups to which it was joined before that one
		return "from " + from, nil
	})
}

// Split gives each value behind one # of the title a group of its own, for the stored messages and for later ones.
// blank says which #, counted from 1. If Split is interrupted, call it again. To undo it, join the new groups.
func (gs Groups) Split(ctx context.Context, id string, blank int, by Act) error {
	err := gs.change(ctx, id, by, "group split", func(_ *tx, g *groupRecord) (string, error) {
		switch {
		case blank < 1 || blank > len(g.Blanks):
			return "", errorf(ErrInvalid, "group %s can be split at %d places, so not at number %d", g.ID, len(g.Blanks), blank)
		case g.Split != 0 && g.Split != blank:
			return "", errorf(ErrConflict, "group %s is already split at # number %d", g.ID, g.Split)
		case g.Split == 0 && g.Blanks[blank-1].Values[redact.Mask] > 0:
			return "", errorf(ErrConflict, "this # stands for hidden values: split the group at another one, or by a field")
		case g.Blanks[blank-1].Many:
			return "", errorf(ErrConflict, "this # stands for more than %d values, which are probably ids: search for one of them instead", maxBlankValues)
		}
		id = g.ID // the caller may have given only its start
		g.Split = blank
		return fmt.Sprintf("at # number %d", blank), nil
	})
	if err != nil {
		return err
	}
	return gs.regroup(ctx, id)
}

// regroup moves the messages of a group that was just split into its parts.
func (gs Groups) regroup(ctx context.Context, id string) error {
	return walkMatches(ctx, gs.db, Filter("state:all").And("group", id), func(seqs []int64) error {
		return forEachBatch(ctx, gs.db, seqs, func(some []storedMessage) error {
			parsed := parseMessages(some)
			return gs.db.write(ctx, "splitting a group", func(t *tx) error {
				rules := loadPolicy(t).Hide.rules()
				for _, m := range parsed {
					m.mask(rules)
				}
				parts := regroupMessages(t, parsed)
				for _, part := range groupsByID(t, parts) {
					part.SplitAt = t.Now
					part.save(t)
				}
				// The titles of the parts quote values of the errors, which the policy may hide.
				const isReread = false
				maskGroups(t, parsed, isReread)
				return nil
			})
		})
	})
}
