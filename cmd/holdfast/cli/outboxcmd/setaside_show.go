package outboxcmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/typed"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// The commands holdfast setaside list and show print messages that a consumer has set aside: it could not apply them
// yet, and has stored them in a table of its database.

func newAsideList(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	var selector asideFlags
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the messages set aside, oldest first",
		Args:  cmdutil.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			filter, err := selector.filter(nil)
			if err != nil {
				return err
			}
			return db.WithTables(cmd.Context(), r, func(s app.Store) error {
				if r.CSV() { // has all rows, unless the user has typed --limit
					return writeAsidesCSV(cmd.Context(), r, s, filter, cmdutil.GivenLimit(cmd, filter.Limit))
				}
				rows, err := s.Asides(cmd.Context(), filter)
				if err != nil {
					return err
				}
				if len(rows) == 0 {
					r.Notef("there is no such message")
				}
				return printAsideList(r, rows)
			})
		},
	}
	selector.add(cmd, cmdutil.DefaultListLimit)
	return cmd
}

func printAsideList(r *cmdutil.Runtime, rows []store.Aside) error {
	t := render.Table{Headers: []string{"ID", "CONSUMER", "REASON", "AGE", "TYPE", "MESSAGE", "NOTE"}, Shrinkable: []int{1, 4, 5}}
	for _, a := range rows {
		a = maskedAside(r, a, withoutBodyFlag)
		if r.JSON() {
			if err := r.EmitJSON(newAsideLine(a)); err != nil {
				return err
			}
			continue
		}
		t.AddRow(a.ID, render.Printable(a.Consumer), render.Printable(a.Reason), render.Age(a.At, r.Now()),
			render.Printable(render.OrDash(a.Type)), render.Printable(render.OrDash(a.MessageID)), render.FirstLine(a.Note))
	}
	if len(t.Rows) == 0 {
		return nil
	}
	return r.PrintTable(&t)
}

func newAsideShow(r *cmdutil.Runtime, db *cmdutil.StoreFlags) *cobra.Command {
	var onlyBody bool
	cmd := &cobra.Command{
		Use:   "show ID",
		Short: "Show everything about one message",
		Args:  requireOneID,
		RunE: func(cmd *cobra.Command, args []string) error {
			return db.WithTables(cmd.Context(), r, func(s app.Store) error {
				a, err := s.Aside(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				a = maskedAside(r, a, onlyBody)
				switch {
				case onlyBody:
					return r.WriteBody(a.Payload)
				case r.JSON():
					return r.EmitJSON(newAsideLine(a))
				}
				return printAsideDetails(r, a)
			})
		},
	}
	cmd.Flags().BoolVar(&onlyBody, "body", false, "write only the payload: the exact bytes, or escaped text on a terminal")
	return cmd
}

func printAsideDetails(r *cmdutil.Runtime, a store.Aside) error {
	out := render.Details{W: r.Stdout}
	fmt.Fprintln(out.W, r.Heading(render.Printable(fmt.Sprintf("%s %s", a.ID, a.Reason))))
	out.Field("consumer", a.Consumer)
	out.Field("queue", a.Queue)
	out.Lines("note", a.Note)
	out.Time("set aside", a.At, r.Now())
	out.Time("replayed", a.ReplayedAt, r.Now())
	out.Field("origin", fmt.Sprintf("exchange %q key %q", a.Exchange, a.Key))
	out.Field("message id", a.MessageID)
	out.Field("correlation", a.CorrelationID)
	out.Field("type", a.Type)
	headers, err := typed.Unmarshal(a.Headers)
	if err != nil {
		out.Field("headers", err.Error())
	}
	if len(headers) > 0 {
		fmt.Fprintln(out.W, "  headers")
		for _, name := range slices.Sorted(maps.Keys(headers)) {
			fmt.Fprintf(out.W, "    %s: %s\n", render.Printable(name), render.Printable(triage.Text(headers[name])))
		}
	}
	out.Field("payload", cmp.Or(a.ContentType, "of no declared type")+", "+textfmt.Count(len(a.Payload), "byte"))
	fmt.Fprint(out.W, render.PrintableBody(a.Payload, "    "))
	return nil
}

// asideLine is a message that was set aside, as --output json shows it.
type asideLine struct {
	Type          string                 `json:"type"` // always "aside"
	ID            string                 `json:"id"`
	Consumer      string                 `json:"consumer"`
	Queue         string                 `json:"queue"`
	Reason        string                 `json:"reason"`
	Note          string                 `json:"note,omitempty"`
	At            time.Time              `json:"at"`
	MessageID     string                 `json:"message_id,omitempty"`
	CorrelationID string                 `json:"correlation_id,omitempty"`
	Exchange      string                 `json:"exchange,omitempty"`
	Key           string                 `json:"key,omitempty"`
	MessageType   string                 `json:"message_type,omitempty"`
	ContentType   string                 `json:"content_type,omitempty"`
	Replays       int                    `json:"replays,omitempty"`
	ReplayedAt    *time.Time             `json:"replayed_at,omitempty"`
	Headers       map[string]typed.Value `json:"headers,omitempty"`
	Payload       []byte                 `json:"payload,omitempty"`
	PayloadText   string                 `json:"payload_text,omitempty"`
}

func newAsideLine(a store.Aside) asideLine {
	line := asideLine{
		Type: "aside", ID: a.ID, Consumer: a.Consumer, Queue: a.Queue, Reason: a.Reason, Note: a.Note, At: a.At.UTC(),
		MessageID: a.MessageID, CorrelationID: a.CorrelationID, Exchange: a.Exchange, Key: a.Key, MessageType: a.Type, ContentType: a.ContentType,
		Replays: a.Replays, ReplayedAt: optionalTime(a.ReplayedAt), Payload: a.Payload,
	}
	if headers, err := typed.Unmarshal(a.Headers); err == nil { // headers that cannot be decoded are left out
		line.Headers = typed.Table(headers)
	}
	if utf8.Valid(a.Payload) {
		line.PayloadText = string(a.Payload)
	}
	return line
}
