package browsecmd

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/triage"
)

// maxShownMessageID keeps a producer from filling a line. A longer id gives way to the failure's own.
const maxShownMessageID = 64

// listedMessage is a row of the table of single messages.
type listedMessage struct {
	triage.Entry
	source, state string
}

// showsMessages is true for a short answer to a search, because the reader wants those very messages.
func (l *parkedListing) showsMessages() bool {
	return l.listMessages || l.hasFilterBesideGroups() && l.seen <= render.ShortList && !l.groupsOnly
}

func (l *parkedListing) hasFilterBesideGroups() bool {
	others := l.selection
	others.Groups = nil
	return !others.Empty()
}

// idOf prefers the message id, which publish and the logs print. A producer may repeat that, and a command would then
// take another message. So it must be the only one in a listing that has left nothing out.
func (l *parkedListing) idOf(e triage.Entry) (id string, isFailureID bool) {
	isUnique := l.messageIDs[e.MessageID] == 1 && l.selection.Empty() && l.unread == 0 && len(l.session.Coverage.Gaps) == 0
	switch {
	case e.LibraryID != "":
		return e.LibraryID, false
	case e.ID == "" && e.MessageID == "":
		return fmt.Sprintf("#%d", e.Position), false
	case e.ID == "", isUnique && e.Library == "" && isUsableAsID(e.MessageID):
		return e.MessageID, false
	}
	return e.ID, e.Library == ""
}

func isUsableAsID(id string) bool {
	return id != "" && len(id) <= maxShownMessageID && id[0] != '#' && render.Printable(id) == id
}

// printMessages leaves out the columns that say nothing.
func (l *parkedListing) printMessages() error {
	t := render.Table{Headers: []string{"ID", "MESSAGE ID", "QUEUE", "STATE", "ATTEMPT", "AGE", "REPLAYS", "KEY", "ERROR"}}
	for _, m := range l.messages {
		id, isFailureID := l.idOf(m.Entry)
		row := []string{
			id, unlessEqual(m.MessageID, id), cmp.Or(m.source, "(unknown)"), m.state, numberOrNothing(int64(m.Attempt)), render.Age(m.FailedAt, l.Now()),
			numberOrNothing(m.Replays), unlessEqual(m.Key, m.source), fingerprint.Line(m.Error),
		}
		if isFailureID && l.StdoutTerminal {
			row[0] = shortID(id)
		}
		for i, cell := range row {
			row[i] = render.Printable(render.OrDash(cell))
		}
		t.AddRow(row...)
	}
	if len(l.sources()) == 1 {
		t.DropColumn("QUEUE")
	}
	t.DropEmptyColumns()
	for i, head := range t.Headers {
		if slices.Contains([]string{"MESSAGE ID", "QUEUE", "STATE", "KEY"}, head) {
			t.Shrinkable = append(t.Shrinkable, i)
		}
	}
	fmt.Fprintln(l.Stdout)
	return l.PrintTable(&t)
}

// shortID is the prefix of a failure's id that every command and a store's filter accept.
func shortID(id string) string {
	const short = 8
	if len(id) < 2*short {
		return id
	}
	return id[:short]
}

func unlessEqual(text, known string) string {
	if text == known {
		return ""
	}
	return text
}

func numberOrNothing(n int64) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatInt(n, 10)
}
