package browsecmd

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/csvlist"
	"github.com/holdfast-mq/holdfast/triage"
)

// messageCSV writes a row for each message of peek or parked --messages, with its secrets masked.
type messageCSV struct {
	*csvlist.Writer
	session *queuesession.Session
	fields  []string // further columns, such as body.customer.id
	hiding  *cmdutil.Hiding
}

// newMessageCSV warns if a failure store is configured, but cannot be read. The file then lacks the masks that the
// store's rules ask for, and people pass such files on to others.
func newMessageCSV(w *csvlist.Writer, session *queuesession.Session, fields []string) *messageCSV {
	c := &messageCSV{Writer: w, session: session, fields: fields, hiding: session.Runtime.Hiding()}
	storeErr := session.Broker.StoreErr
	hasNoStore := cmdutil.IsAny(storeErr, storesession.ErrNotConfigured, failures.ErrNoStore)
	if session.Broker.Store == nil && storeErr != nil && !hasNoStore {
		session.Runtime.Warnf("the failure store cannot be read, so this file does not hide the values that it hides")
	}
	return c
}

func (c *messageCSV) writeHeader() {
	c.Header(append([]string{"place", "position", "id", "failed_at", "queue", "group", "reason", "attempts", "error"}, c.fields...)...)
}

func (c *messageCSV) writeRow(m *broker.Stored) error {
	e := c.hiding.Entry(m, triage.Detail{})
	cells := []any{m.Queue, e.Position, triage.Name(m), e.FailedAt, e.OriginQueue, e.Group, queuesession.ReasonLabel(e), render.UnlessZero("", e.Attempt), c.hiding.Line(m)}
	if len(c.fields) > 0 {
		cells = append(cells, csvlist.FieldCells(c.Writer, c.hiding.Columns(m, &e), c.fields)...)
	}
	return c.Row(cells...)
}

// addSessionGaps records in the file's last row what the session could not read. Whoever gets the file does not see the
// warnings on stderr.
func (c *messageCSV) addSessionGaps() {
	for _, gap := range c.session.Scope().NotRead {
		c.AddGap(gap)
	}
}
