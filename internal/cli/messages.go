package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/english"
	"github.com/holdfast-mq/holdfast/triage"
)

func newMessages(r *root) *cobra.Command {
	var db deskFlags
	var page pageFlags
	cmd := &cobra.Command{
		Use:     "messages [FILTER]",
		Short:   "Find messages in the failure store by any id or word",
		Long:    "Messages lists the stored messages that match, the newest first.\n\n" + filterHelp,
		Example: "  holdfast messages ORD-10023\n  holdfast messages group:5b0c since:2h\n  holdfast messages state:all '\"no funds\"'",
		RunE: db.run(r, func(ctx context.Context, d *desk, args []string) error {
			defer d.caveats()
			return d.listMessages(ctx, filterOf(args), page)
		}),
	}
	db.add(cmd)
	page.add(cmd, 20)
	return cmd
}

// searchLine says in --output json what a search has seen.
type searchLine struct {
	tagged
	Matching   failures.Count  `json:"matching"`
	Filter     failures.Filter `json:"filter"` // selects the same messages later
	Unread     int64           `json:"unread"`
	SearchedTo time.Time       `json:"searched_to,omitzero"`
	LongBodies bool            `json:"long_bodies,omitempty"`
}

func (d *desk) listMessages(ctx context.Context, f failures.Filter, page pageFlags) error {
	if _, err := d.Messages.Count(ctx, "upto:0 "+f); err != nil { // a mistake is reported as it was typed
		return err
	}
	seen := f.Pinned(d.status.At, d.status.Books.Arrived-d.status.Books.Unread)
	found, err := d.Messages.List(ctx, seen, page.Paging)
	if err != nil {
		return err
	}
	total := failures.Count{N: int64(len(found.Items))}
	if found.Next != 0 || page.From != 0 {
		if total, err = d.Messages.Count(ctx, f); err != nil {
			return err
		}
	}
	d.listSummaries(found.Items, f.Has("state"))
	d.object(searchLine{tagged{"summary"}, total, seen, d.status.Books.Unread, found.SearchedTo, found.LongBodies})
	switch {
	case d.json():
	case total == failures.Count{} && found.Next == 0:
		err = d.explainEmpty(ctx, f)
	default:
		d.adviseMessages(found.Items, total, seen)
	}
	page.more(d, found.Next, "messages", seen)
	return errors.Join(err, d.unsearched(found))
}

// unsearched says where a search has not looked.
func (d *desk) unsearched(found failures.Found) error {
	if found.LongBodies {
		d.warn("some bodies are long, and only their first %d KiB are searched", failures.Searched>>10)
	}
	if !found.SearchedTo.IsZero() {
		return incomplete(fmt.Sprintf("the search ran out of time at the messages of %s: the next page continues it", stamp(found.SearchedTo)))
	}
	return nil
}

func (d *desk) listSummaries(all []failures.Summary, states bool) {
	t := table{heads: []string{"NUMBER", "ID", "STATE", "AGE", "QUEUE", "REASON", "ERROR"}}
	for _, m := range all {
		d.object(struct {
			tagged
			failures.Summary
		}{tagged{"stored"}, m})
		if !states {
			m.State = ""
		}
		if d.StdoutTerminal { // the number names it, and the error needs the room
			m.ID = ""
		}
		if m.MaybeTwice {
			m.Error = "(may be here twice) " + m.Error
		}
		t.add(fmt.Sprint(m.Number), m.ID, inWords(m.State), age(m.FailedAt, d.status.At), cmp.Or(m.Queue, "(unknown)"), m.Reason, m.Error)
	}
	d.rows(t, "QUEUE")
}

func (d *desk) adviseMessages(shown []failures.Summary, total failures.Count, seen failures.Filter) {
	d.say("")
	d.say("%d of %s shown", len(shown), atLeast(total, "message"))
	if len(shown) == 0 {
		return
	}
	d.suggest("the first", d.command(fmt.Sprint("show ", shown[0].Number), ""))
	if slices.ContainsFunc(shown, func(m failures.Summary) bool { return m.State == failures.Waiting }) {
		d.suggestReplay("replay all", seen, !slices.ContainsFunc(shown, func(m failures.Summary) bool { return m.Reason != string(broker.ReasonMalformed) }))
	}
}

// explainEmpty says which kind of empty a list is, and which wider filter finds something.
func (d *desk) explainEmpty(ctx context.Context, f failures.Filter) error {
	switch s := d.status; {
	case len(s.Places) == 0:
		d.print("Nothing has arrived yet. To begin, name your queues in the configuration of holdfast serve.")
	case s.Books.Arrived == 0:
		d.print("Nothing has arrived yet from %s.", english.Count(len(s.Places), "queue"))
	case s.Books.Unread > 0:
		d.print("Nothing matches among the messages that the store has read so far.")
	case f == "":
		d.print("Nothing waits in the store.")
	default:
		d.print("Nothing matches.")
	}
	wider, how := []failures.Filter{f.Without("state").And("state", "all")}, []string{"In other states"}
	if parts := f.Parts(); len(parts) > 1 && len(parts) <= few {
		for i, part := range slices.Backward(parts) {
			wider, how = append(wider, filterOf(slices.Concat(parts[:i], parts[i+1:]))), append(how, "Without "+part)
		}
	}
	for i, other := range wider {
		n, err := d.Messages.Count(ctx, other)
		if err != nil {
			return err
		}
		if n.N > 0 {
			d.print("%s, it would be %s: %s", how[i], atLeast(n, "message"), d.command("messages", other))
			break
		}
	}
	return nil
}

// shortestID is the beginning of an id that the store has in its index.
const shortestID = 8

// lookUp finds the newest message with an id, or the one with a number, which is written #12.
func (d *desk) lookUp(ctx context.Context, within failures.Filter, ref string) (int64, error) {
	within = within.And("state", "all")
	f := within.And("id", ref)
	if n, ok := strings.CutPrefix(ref, "#"); ok {
		f = within.And("number", n)
	}
	found, err := d.Messages.List(ctx, f, failures.Paging{})
	if err == nil && len(found.Items) == 0 && len(ref) > shortestID {
		f = within.And("id", ref[:shortestID])
		found, err = d.Messages.List(ctx, f, failures.Paging{Size: 1000})
		found.Items = slices.DeleteFunc(found.Items, func(m failures.Summary) bool { return !strings.HasPrefix(m.ID, ref) })
	}
	all := found.Items
	switch {
	case err != nil:
		return 0, err
	case len(all) == 0:
		d.caveats()
		return 0, incomplete("no such message was found in the store. To search errors, headers and bodies: " + d.command("messages", within.And("", ref)))
	case slices.ContainsFunc(all, func(m failures.Summary) bool { return m.ID != all[0].ID }):
		return 0, incomplete("several messages fit, so name one by its number: " + d.command("messages", f))
	case len(all) > 1:
		d.say("this is the newest with that id; all of them: %s", d.command("messages", f))
	}
	return all[0].Number, nil
}

// numberOrID prefers the number, because an id may consist of digits, too.
func (d *desk) numberOrID(ctx context.Context, ref string) (int64, error) {
	n, err := strconv.ParseInt(ref, 10, 64)
	if err != nil || ref[0] < '1' || n > d.status.Books.Arrived-d.status.Books.Unread {
		return d.lookUp(ctx, "", ref)
	}
	byID := failures.Filter("state:all").And("id", ref)
	others, err := d.Messages.Count(ctx, byID)
	if others.N > 0 {
		d.warn("%d is taken as a number in the store, but it is an id, too: %s", n, d.command("messages", byID))
	}
	return n, err
}

// showFrom shows a message that the store has taken from p.
func (d *desk) showFrom(ctx context.Context, stored *failures.Place, p triage.Place, ref string, onlyBody bool) error {
	within := anyOf(placeFilter(stored), "queue", p.Of)
	if p.Of != "" && !p.Strict {
		within = within.And("queue", "")
	}
	number, err := d.lookUp(ctx, within, ref)
	if err != nil {
		return err
	}
	return d.showStored(ctx, number, onlyBody)
}

// mostBody is how much of a stored body people get without --body.
const mostBody = 64 << 10

func (d *desk) showStored(ctx context.Context, number int64, onlyBody bool) error {
	m, err := d.Messages.Get(ctx, number)
	if err != nil {
		return err
	}
	if onlyBody {
		return d.writeBody(m.Stored.Message.Body)
	}
	detail := triage.Detail{Headers: true, Body: true, Text: true}
	if !d.json() {
		detail.Bytes = mostBody
	}
	e := triage.NewEntry(m.Stored, detail)
	e.Group, e.Position, e.DeletedBy = m.Group, int(m.Number), "" // its library's limit was that of the queue
	if d.json() {
		return d.emit(struct {
			triage.Entry
			Store failures.Message `json:"store"`
		}{e, m})
	}
	d.title(fmt.Sprintf("message %d, %s: %s", m.Number, inWords(m.State), m.Error))
	v := view{w: d.Stdout}
	v.stored(m)
	v.describe(e, d.Now())
	v.headers(m.Stored.Message.Headers)
	v.body(e, detail)
	d.history(m.History)
	if e.BodyCut {
		d.suggest("whole body", d.command(fmt.Sprintf("show %d --body", number), ""))
	}
	switch m.State {
	case failures.Waiting:
		d.suggestReplay("replay it", byNumber(number), e.Reason == broker.ReasonMalformed)
	case failures.Discarded:
		d.suggest("its discard", d.command(fmt.Sprint("plan show ", m.Plan), ""))
	}
	return nil
}

// stored writes what only the store knows of a message.
func (v *view) stored(m failures.Message) {
	v.field("id", m.ID)
	v.field("reason", m.Reason)
	v.field("taken from", fmt.Sprintf("%s on %s, at %s", m.Place, m.Broker, stamp(m.ArrivedAt)))
	v.field("earlier", unlessZero("this is the failed replay of message ", m.Earlier))
	for _, twin := range m.Twins {
		v.field("twin", fmt.Sprintf("message %d is another copy of the same failure", twin))
	}
	if m.MaybeTwice {
		v.field("twin", "it may be here twice: the broker delivered it again, and the store had an equal one")
	}
	for _, item := range m.Items {
		v.field(fmt.Sprint("plan ", item.Plan), itemText(item))
	}
}
