package browsecmd

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/triage"
)

// messageColumns is the table of holdfast parked --messages. To add a column, add a line here. A column whose cells are
// all empty is left out. --output csv has its own columns, in csv.go.
var messageColumns = []messageColumn{
	{header: "ID", cell: messageRow.idCell},
	{header: "MESSAGE ID", canShrink: true, cell: func(m messageRow) string { return unlessEqual(m.MessageID, m.id) }},
	{header: "QUEUE", canShrink: true, cell: messageRow.sourceCell},
	{header: "STATE", canShrink: true, cell: func(m messageRow) string { return m.state }},
	{header: "ATTEMPT", cell: func(m messageRow) string { return numberOrNothing(int64(m.Attempt)) }},
	{header: "AGE", cell: func(m messageRow) string { return render.Age(m.FailedAt, m.now) }},
	{header: "REPLAYS", cell: func(m messageRow) string { return numberOrNothing(m.Replays) }},
	{header: "KEY", canShrink: true, cell: func(m messageRow) string { return unlessEqual(m.Key, m.source) }},
	{header: "ERROR", cell: func(m messageRow) string { return fingerprint.Line(m.Error) }},
}

type messageColumn struct {
	header    string
	canShrink bool // it makes room for the last column on a narrow terminal
	cell      func(messageRow) string
}

// messageRow is what the cells of a row are made from. It has all fields of the message's [triage.Entry].
type messageRow struct {
	listedMessage
	id           string // by which a command finds the message: see [idChooser.of]
	shortensID   bool   // show only a prefix of it
	hasOneSource bool   // all rows are from the same work queue
	now          time.Time
}

func messageTable(rows []messageRow) *render.Table {
	t := &render.Table{}
	canShrink := map[string]bool{}
	for _, column := range messageColumns {
		t.Headers = append(t.Headers, column.header)
		canShrink[column.header] = column.canShrink
	}
	for _, row := range rows {
		var cells []string
		for _, column := range messageColumns {
			cells = append(cells, render.Printable(render.OrDash(column.cell(row))))
		}
		t.AddRow(cells...)
	}
	t.DropEmptyColumns()
	for i, header := range t.Headers {
		if canShrink[header] {
			t.Shrinkable = append(t.Shrinkable, i)
		}
	}
	return t
}

// shortIDLength is the length of the prefix that commands and filters accept in place of Holdfast's id of a message.
const shortIDLength = 8

func (m messageRow) idCell() string {
	if m.shortensID && len(m.id) >= 2*shortIDLength {
		return m.id[:shortIDLength]
	}
	return m.id
}

func (m messageRow) sourceCell() string {
	if m.hasOneSource {
		return ""
	}
	return cmp.Or(m.source, "(unknown)")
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

// idChooser picks the id by which the table and a suggested command name a message. A message may have two: Holdfast's
// own, from its failure headers, and the producer's message id.
//
// People know the message id, because holdfast publish and the logs print it. But a producer may repeat it, and a
// command would then take another message. So Holdfast's id is used, unless the message id is proven to be unique.
type idChooser struct {
	messageIDs map[string]int // how many listed messages have each message id
	hasSeenAll bool           // the listing has left nothing out
}

func newIDChooser(req *parkedRequest, scan *scanResult, facts *textFacts) idChooser {
	return idChooser{messageIDs: facts.messageIDs, hasSeenAll: !req.isFiltered() && !scan.hasUnreadMessages() && len(scan.coverage.Gaps) == 0}
}

// of returns the id for e, or its position if it has none. canShorten says that the id is Holdfast's own, so that a
// prefix of it works too.
func (c idChooser) of(e triage.Entry) (id string, canShorten bool) {
	isUnique := c.hasSeenAll && c.messageIDs[e.MessageID] == 1
	switch {
	case e.LibraryID != "": // The id under which another library knows it, if a replay has changed e.ID.
		return e.LibraryID, false
	case e.ID == "" && e.MessageID == "":
		return fmt.Sprintf("#%d", e.Position), false
	case e.ID == "":
		return e.MessageID, false
	case e.Library != "": // Another library has dead-lettered it, so the id is not Holdfast's own.
		return e.ID, false
	case isUnique && isUsableAsID(e.MessageID):
		return e.MessageID, false
	}
	return e.ID, true
}

// maxShownMessageID keeps a producer's message id from filling a line.
const maxShownMessageID = 64

// isUsableAsID reports whether a person can copy a message id into a command, which reads #1 as a position.
func isUsableAsID(id string) bool {
	if id == "" || len(id) > maxShownMessageID {
		return false
	}
	return id[0] != '#' && render.Printable(id) == id
}
