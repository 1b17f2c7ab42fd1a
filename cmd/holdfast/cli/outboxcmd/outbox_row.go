package outboxcmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/store"
)

// rowLine is a row of the outbox in --output json, and in the archive of holdfast outbox prune. [store.Row] explains
// the fields.
type rowLine struct {
	Type            string            `json:"type"` // always "row"
	ID              string            `json:"id"`
	Seq             int64             `json:"seq"`
	Lane            int               `json:"lane"`
	State           store.State       `json:"state"`
	Destination     string            `json:"destination"`
	Keys            []string          `json:"keys"`                // the routing keys
	Confirmed       []string          `json:"confirmed,omitempty"` // the keys under which the broker has it
	OrderingKey     string            `json:"ordering_key,omitempty"`
	Event           string            `json:"event,omitempty"` // the message's type
	ContentType     string            `json:"content_type,omitempty"`
	CorrelationID   string            `json:"correlation_id,omitempty"`
	ReplyTo         string            `json:"reply_to,omitempty"`
	Leave           bool              `json:"leave,omitempty"` // an unknown outcome fails the row
	Headers         map[string]string `json:"headers,omitempty"`
	CreatedAt       time.Time         `json:"created_at"`
	NotBefore       *time.Time        `json:"not_before,omitempty"`
	ExpiresAt       *time.Time        `json:"expires_at,omitempty"`
	PublishingSince *time.Time        `json:"publishing_since,omitempty"`
	PublishedAt     *time.Time        `json:"published_at,omitempty"`
	DueAt           *time.Time        `json:"due_at,omitempty"`
	Relay           string            `json:"relay,omitempty"`
	Refusals        int               `json:"refusals,omitempty"`
	Unknowns        int               `json:"unknowns,omitempty"` // tries that may have delivered it
	Holds           bool              `json:"holds,omitempty"`    // later rows of its ordering key wait for it
	Class           store.Class       `json:"class,omitempty"`    // of the last failure
	Error           string            `json:"error,omitempty"`
	ErrorAt         *time.Time        `json:"error_at,omitempty"`
	Payload         []byte            `json:"payload,omitempty"`
	PayloadText     string            `json:"payload_text,omitempty"`
}

func newRowLine(row store.Row) rowLine {
	line := rowLine{
		Type: "row", ID: row.ID, Seq: row.Seq, Lane: row.Lane, State: row.State, Destination: row.Destination,
		Keys: row.Keys, Confirmed: confirmedKeys(row), OrderingKey: row.OrderingKey, Event: row.Type,
		ContentType: row.ContentType, CorrelationID: row.CorrelationID, ReplyTo: row.ReplyTo, Leave: row.Leave,
		Headers: row.Headers, Payload: row.Payload,

		CreatedAt: row.CreatedAt.UTC(), NotBefore: optionalTime(row.NotBefore), ExpiresAt: optionalTime(row.Expires),
		PublishingSince: optionalTime(row.PublishingSince), PublishedAt: optionalTime(row.PublishedAt),
		DueAt: optionalTime(row.DueAt),

		Relay: row.Relay, Refusals: row.Refusals, Unknowns: row.Unknowns, Holds: row.Holds,
		Class: row.Class, Error: row.Error, ErrorAt: optionalTime(row.ErrorAt),
	}
	if utf8.Valid(row.Payload) {
		line.PayloadText = string(row.Payload)
	}
	return line
}

func optionalTime(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	t = t.UTC()
	return &t
}

// confirmedKeys returns the routing keys under which the broker has confirmed a row. Row.Confirmed has one bit for each
// of Row.Keys.
func confirmedKeys(row store.Row) []string {
	var keys []string
	for i, key := range row.Keys {
		if row.Confirmed&(1<<i) != 0 {
			keys = append(keys, key)
		}
	}
	return keys
}

// printRowList prints rows as a table or as JSON. The table has no payloads or headers, so hidden values are masked
// only for JSON.
func printRowList(r *cmdutil.Runtime, rows []store.Row) error {
	t := render.Table{Headers: []string{"ID", "STATE", "DESTINATION", "KEY", "AGE", "CLASS", "ERROR"}, Shrinkable: []int{2, 3}}
	for _, row := range rows {
		if r.JSON() {
			if err := r.EmitJSON(newRowLine(maskedRow(r, row, withoutBodyFlag))); err != nil {
				return err
			}
			continue
		}
		t.AddRow(render.Printable(row.ID), render.Printable(string(row.State)), render.Printable(render.OrDash(row.Destination)),
			render.Printable(strings.Join(row.Keys, " ")), render.Age(row.CreatedAt, r.Now()),
			render.Printable(render.OrDash(string(row.Class))), render.FirstLine(row.Error))
	}
	if len(t.Rows) == 0 {
		return nil
	}
	return r.PrintTable(&t)
}

// printRowDetails prints all fields of one row. The caller has masked its hidden values with [maskedRow].
func printRowDetails(r *cmdutil.Runtime, row store.Row) error {
	if r.JSON() {
		return r.EmitJSON(newRowLine(row))
	}
	out := render.Details{W: r.Stdout}
	fmt.Fprintln(out.W, r.Heading(render.Printable(fmt.Sprintf("%s %s", row.ID, row.State))))
	out.Field("destination", cmp.Or(row.Destination, "(the broker's default)"))
	out.Field("keys", strings.Join(row.Keys, ", "))
	out.Field("confirmed", strings.Join(confirmedKeys(row), ", "))
	out.Field("ordering key", row.OrderingKey)
	out.Field("event", row.Type)
	out.Field("correlation", row.CorrelationID)
	out.Field("reply to", row.ReplyTo)
	if row.Leave {
		out.Field("if unknown", "it is left for a person")
	}
	out.Time("written", row.CreatedAt, r.Now())
	out.Time("not before", row.NotBefore, r.Now())
	if !row.Expires.IsZero() {
		out.Field("expires", render.Timestamp(row.Expires))
	}
	out.Time("claimed", row.PublishingSince, r.Now())
	out.Time("published", row.PublishedAt, r.Now())
	out.Time("waits until", row.DueAt, r.Now())
	if row.Holds {
		out.Field("holds", "the rows of its ordering key wait behind it")
	}
	out.Field("relay", row.Relay)
	out.Field("position", fmt.Sprintf("lane %d, number %d", row.Lane, row.Seq))
	if row.Refusals > 0 {
		out.Field("refused", textfmt.Count(row.Refusals, "time"))
	}
	if row.Unknowns > 0 {
		out.Field("unknown", textfmt.Count(row.Unknowns, "time")+": each may have been delivered")
	}
	out.Field("failure", string(row.Class))
	out.Lines("error", row.Error)
	out.Time("failed", row.ErrorAt, r.Now())
	if len(row.Headers) > 0 {
		fmt.Fprintln(out.W, "  headers")
		for _, name := range slices.Sorted(maps.Keys(row.Headers)) {
			fmt.Fprintf(out.W, "    %s: %s\n", render.Printable(name), render.Printable(row.Headers[name]))
		}
	}
	sizeAndType := strconv.Itoa(len(row.Payload)) + " bytes, " + row.ContentType
	out.Field("payload", strings.TrimSuffix(sizeAndType, ", ")) // the type may be empty
	fmt.Fprint(out.W, render.PrintableBody(row.Payload, "    "))
	return nil
}
