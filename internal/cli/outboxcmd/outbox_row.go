package outboxcmd

import (
	"cmp"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/store"
)

// rowLine is a row as --output json shows it.
type rowLine struct {
	Type            string            `json:"type"` // always "row"
	ID              string            `json:"id"`
	Seq             int64             `json:"seq"`
	Lane            int               `json:"lane"`
	State           store.State       `json:"state"`
	Destination     string            `json:"destination"`
	Keys            []string          `json:"keys"`
	Confirmed       []string          `json:"confirmed,omitempty"`
	OrderingKey     string            `json:"ordering_key,omitempty"`
	Event           string            `json:"event,omitempty"`
	ContentType     string            `json:"content_type,omitempty"`
	CorrelationID   string            `json:"correlation_id,omitempty"`
	ReplyTo         string            `json:"reply_to,omitempty"`
	Leave           bool              `json:"leave,omitempty"`
	Headers         map[string]string `json:"headers,omitempty"`
	CreatedAt       time.Time         `json:"created_at"`
	NotBefore       *time.Time        `json:"not_before,omitempty"`
	ExpiresAt       *time.Time        `json:"expires_at,omitempty"`
	PublishingSince *time.Time        `json:"publishing_since,omitempty"`
	PublishedAt     *time.Time        `json:"published_at,omitempty"`
	DueAt           *time.Time        `json:"due_at,omitempty"`
	Relay           string            `json:"relay,omitempty"`
	Refusals        int               `json:"refusals,omitempty"`
	Unknowns        int               `json:"unknowns,omitempty"`
	Holds           bool              `json:"holds,omitempty"`
	Class           store.Class       `json:"class,omitempty"`
	Error           string            `json:"error,omitempty"`
	ErrorAt         *time.Time        `json:"error_at,omitempty"`
	Payload         []byte            `json:"payload,omitempty"`
	PayloadText     string            `json:"payload_text,omitempty"`
}

func newRowLine(w store.Row) rowLine {
	line := rowLine{
		Type: "row", ID: w.ID, Seq: w.Seq, Lane: w.Lane, State: w.State, Destination: w.Destination, Keys: w.Keys,
		Confirmed: confirmedKeys(w), OrderingKey: w.OrderingKey, Event: w.Type, ContentType: w.ContentType, Headers: w.Headers,
		CorrelationID: w.CorrelationID, ReplyTo: w.ReplyTo, Leave: w.Leave, ExpiresAt: optionalTime(w.Expires),
		CreatedAt: w.CreatedAt.UTC(), NotBefore: optionalTime(w.NotBefore), PublishingSince: optionalTime(w.PublishingSince),
		PublishedAt: optionalTime(w.PublishedAt), DueAt: optionalTime(w.DueAt), Relay: w.Relay, Refusals: w.Refusals, Unknowns: w.Unknowns, Holds: w.Holds,
		Class: w.Class, Error: w.Error, ErrorAt: optionalTime(w.ErrorAt), Payload: w.Payload,
	}
	if utf8.Valid(w.Payload) {
		line.PayloadText = string(w.Payload)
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

// confirmedKeys returns the keys that the broker has confirmed for a partly published row.
func confirmedKeys(w store.Row) []string {
	var keys []string
	for mask := w.Confirmed; mask != 0; mask &= mask - 1 {
		if i := bits.TrailingZeros32(mask); i < len(w.Keys) {
			keys = append(keys, w.Keys[i])
		}
	}
	return keys
}

// showRows prints rows as a table or as JSON.
func showRows(r *cmdutil.Runtime, rows []store.Row) error {
	t := render.Table{Headers: []string{"ID", "STATE", "DESTINATION", "KEY", "AGE", "CLASS", "ERROR"}, Shrinkable: []int{2, 3}}
	for _, w := range rows {
		if r.JSON() {
			if err := r.EmitJSON(newRowLine(shownRow(r, w, false))); err != nil {
				return err
			}
			continue
		}
		t.AddRow(render.Printable(w.ID), render.Printable(string(w.State)), render.Printable(render.OrDash(w.Destination)), render.Printable(strings.Join(w.Keys, " ")),
			render.Age(w.CreatedAt, r.Now()), render.Printable(render.OrDash(string(w.Class))), render.FirstLine(w.Error))
	}
	if len(t.Rows) == 0 {
		return nil
	}
	return r.PrintTable(&t)
}

// showRow prints everything of one row.
func showRow(r *cmdutil.Runtime, w store.Row) error {
	if r.JSON() {
		return r.EmitJSON(newRowLine(w))
	}
	v := render.Details{W: r.Stdout}
	fmt.Fprintln(v.W, r.Heading(render.Printable(fmt.Sprintf("%s %s", w.ID, w.State))))
	v.Field("destination", cmp.Or(w.Destination, "(the broker's default)"))
	v.Field("keys", strings.Join(w.Keys, ", "))
	v.Field("confirmed", strings.Join(confirmedKeys(w), ", "))
	v.Field("ordering key", w.OrderingKey)
	v.Field("event", w.Type)
	v.Field("correlation", w.CorrelationID)
	v.Field("reply to", w.ReplyTo)
	if w.Leave {
		v.Field("if unknown", "it is left for a person")
	}
	v.Time("written", w.CreatedAt, r.Now())
	v.Time("not before", w.NotBefore, r.Now())
	if !w.Expires.IsZero() {
		v.Field("expires", render.Timestamp(w.Expires))
	}
	v.Time("claimed", w.PublishingSince, r.Now())
	v.Time("published", w.PublishedAt, r.Now())
	v.Time("waits until", w.DueAt, r.Now())
	if w.Holds {
		v.Field("holds", "the rows of its ordering key wait behind it")
	}
	v.Field("relay", w.Relay)
	v.Field("position", fmt.Sprintf("lane %d, number %d", w.Lane, w.Seq))
	if w.Refusals > 0 {
		v.Field("refused", textfmt.Count(w.Refusals, "time"))
	}
	if w.Unknowns > 0 {
		v.Field("unknown", textfmt.Count(w.Unknowns, "time")+": each may have been delivered")
	}
	v.Field("failure", string(w.Class))
	v.Lines("error", w.Error)
	v.Time("failed", w.ErrorAt, r.Now())
	if len(w.Headers) > 0 {
		fmt.Fprintln(v.W, "  headers")
		for _, name := range slices.Sorted(maps.Keys(w.Headers)) {
			fmt.Fprintf(v.W, "    %s: %s\n", render.Printable(name), render.Printable(w.Headers[name]))
		}
	}
	v.Field("payload", strings.TrimSuffix(strconv.Itoa(len(w.Payload))+" bytes, "+w.ContentType, ", "))
	fmt.Fprint(v.W, render.PrintableBody(w.Payload, "    "))
	return nil
}
