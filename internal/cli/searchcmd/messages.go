package searchcmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/plancmd"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/cli/storebackend"
	"github.com/holdfast-mq/holdfast/internal/cli/storesession"
	"github.com/holdfast-mq/holdfast/internal/incident"
	"github.com/holdfast-mq/holdfast/internal/operations/columns"
	"github.com/holdfast-mq/holdfast/internal/operations/coverage"
	"github.com/holdfast-mq/holdfast/internal/operations/returning"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// NewMessages returns the command holdfast messages.
func NewMessages(r *cmdutil.Runtime) *cobra.Command {
	var db storesession.Flags
	var page storesession.PageFlags
	var chosen []string
	cmd := &cobra.Command{
		Use:     "messages [FILTER]",
		Short:   "Find messages in the failure store by any id or word",
		Long:    "Messages lists the stored messages that match, the newest first. A word or an id is also searched\namong held and retrying messages.\n\n" + storesession.FilterHelp,
		Example: "  holdfast messages ORD-10023\n  holdfast messages group:5b0c since:2h\n  holdfast messages state:all '\"no funds\"'",
		RunE: db.RunE(r, func(ctx context.Context, d *storesession.Session, args []string) error {
			names, err := columns.Parse(chosen...)
			if err != nil {
				return cmdutil.Usagef("--columns: %v", err)
			}
			defer d.WarnIfIncomplete()
			f, err := resolvePasted(ctx, d, storebackend.FilterFromArgs(args))
			if err != nil {
				return err
			}
			if d.CSV() {
				return WriteMessagesCSV(ctx, d, f, names, page.Given)
			}
			return listMessages(ctx, d, f, page, names...)
		}),
	}
	db.Add(cmd)
	page.Add(cmd, 20)
	cmd.Flags().StringArrayVar(&chosen, "columns", nil, "show these `FIELDS`, such as body.customer.id,header.tenant, instead of those that differ")
	return cmd
}

// searchLine says in --output json what a search has seen.
type searchLine struct {
	storesession.LineType
	Matching   failures.Count   `json:"matching"`
	Filter     failures.Filter  `json:"filter"` // selects the same messages later
	Unread     int64            `json:"unread"`
	SearchedTo time.Time        `json:"searched_to,omitzero"`
	LongBodies bool             `json:"long_bodies,omitempty"`
	Unreadable int64            `json:"unreadable_bodies,omitempty"`
	Unchecked  triage.Unchecked `json:"unchecked,omitzero"`
	Scope      coverage.Scope   `json:"scope"`

	Returning *returning.Matches `json:"returning,omitempty"`
}

func listMessages(ctx context.Context, d *storesession.Session, f failures.Filter, page storesession.PageFlags, chosen ...string) error {
	if _, err := f.States(); err != nil { // a mistake is reported as it was typed
		return err
	}
	seen := f.Pinned(d.Snapshot.At, d.Snapshot.Newest)
	searching, left := unchecked.Collect(ctx)
	drawing, clearProgress := d.ShowSearch(searching)
	found, err := d.Messages.Search(drawing, seen, page.Paging)
	clearProgress()
	if err != nil {
		return err
	}
	total := failures.Count{N: int64(len(found.Items))}
	if found.Next != 0 || page.From != 0 {
		if total, err = d.Messages.Count(searching, f); err != nil {
			return err
		}
	}
	found.Unchecked = triage.Unchecked(left.Count())
	total.N = max(total.N, int64(len(found.Items))) // a count may run out of time
	beyond := searchBeyondStore(ctx, d, f, page.Paging)
	beyond.printMatches(d)
	if err := listWithColumns(ctx, d, found.Items, f.Has("state"), chosen); err != nil {
		return err
	}
	scope := coverage.OfStore(&d.Snapshot.Status, d.Snapshot.Whole)
	scope.AddSearch(&found)
	scope.AddGap(beyond.notSearched...)
	doubts := listDoubts(d, f)
	scope.AddGap(doubts...)
	d.EmitIfJSON(searchLine{
		LineType: storesession.LineType{Type: "summary"}, Matching: total, Filter: seen, Unread: d.Snapshot.Books.Unread,
		SearchedTo: found.SearchedTo, LongBodies: found.LongBodies, Unreadable: found.UnreadableBodies, Unchecked: found.Unchecked, Scope: scope,
		Returning: beyond.matches,
	})
	hasNoMatch := total == failures.Count{} && found.Next == 0
	switch {
	case d.JSON():
	case len(found.Items) == 0 && beyond.found():
	case hasNoMatch && len(doubts) > 0:
		d.Printf("No message matches under this name, but it may be a part of another queue.")
		noteAll(d, doubts)
	case hasNoMatch:
		err = explainEmpty(ctx, d, f, scope)
	default:
		adviseMessages(d, found.Items, total, seen)
		noteAll(d, doubts)
	}
	page.SuggestNextPage(d, found.Next, "messages", seen, cmdutil.FlagArgs("columns", strings.Join(chosen, ","))...)
	beyond.printGaps(d)
	reportSearchLimits(d, found)
	reportJoinedGroups(ctx, d, f)
	return err
}

// reportJoinedGroups says if an id in f selects only a part of the group that groups show opens.
func reportJoinedGroups(ctx context.Context, d *storesession.Session, f failures.Filter) {
	for _, id := range f.Values("group") {
		g, err := d.Groups.Get(ctx, id)
		if err != nil || strings.HasPrefix(g.ID, id) { // the list is right without this note
			continue
		}
		whole := f.Without("group").And("group", g.ID)
		if n, err := d.Messages.Count(ctx, whole); err == nil && n.N > 0 {
			d.Notef("%s is only a part of group %s, which has %s: %s", id, g.ID, storesession.FormatCount(n, "matching message"), d.Command("messages", whole))
		}
	}
}

// reportSearchLimits says which bodies a search did not cover.
func reportSearchLimits(d *storesession.Session, found failures.Found) {
	storesession.WarnUnchecked(d.Runtime, found.Unchecked)
	if found.UnreadableBodies > 0 && found.Unchecked.Count == 0 { // otherwise that warning has them, with the cause
		d.Warnf("bodies that could not be decoded when they were stored: %d. Once they can be, run holdfast store reread", found.UnreadableBodies)
	}
	if found.LongBodies {
		d.Warnf("some bodies are long, and only their first %d KiB are searched", failures.Searched>>10)
	}
}

func adviseMessages(d *storesession.Session, shown []failures.Summary, total failures.Count, seen failures.Filter) {
	d.Notef("")
	d.Notef("%d of %s shown", len(shown), storesession.FormatCount(total, "message"))
	if len(shown) == 0 {
		return
	}
	d.Suggest("the first", d.Command(fmt.Sprint("show ", shown[0].Number), ""))
	isReplayable := func(m failures.Summary) bool { return m.State == failures.Waiting && !incident.IsSecretTitle(m.Error) }
	if slices.ContainsFunc(shown, isReplayable) {
		suggestReplay(d, "replay all", withShownGroups(d, seen, shown), !slices.ContainsFunc(shown, func(m failures.Summary) bool { return m.Reason != string(broker.ReasonMalformed) }))
	}
}

// explainEmpty says why a list is empty, and which wider filter finds something.
func explainEmpty(ctx context.Context, d *storesession.Session, f failures.Filter, scope coverage.Scope) error {
	answer := scope.Empty(coverage.Messages(f != ""))
	d.Printf("%s%s.", strings.ToUpper(answer[:1]), answer[1:])
	if s := &d.Snapshot; s.Whole && len(s.Places) == 0 {
		d.Printf("Nothing has arrived yet. To begin, name your queues in the configuration of holdfast serve.")
	} else if s.Whole && s.Books.Arrived == 0 {
		d.Printf("Nothing has arrived yet from %s.", textfmt.Count(len(s.Places), "queue"))
	}
	wider, how := []failures.Filter{f.Without("state").And("state", "all")}, []string{"In other states"}
	if text := failures.Filter(filter.AsText(string(f))); text != f {
		wider = append(wider, text)
		how = append(how, "As text")
	}
	if parts := f.Parts(); len(parts) > 1 && len(parts) <= render.ShortList {
		for i, part := range slices.Backward(parts) {
			wider = append(wider, storebackend.FilterFromArgs(slices.Concat(parts[:i], parts[i+1:])))
			how = append(how, "Without "+part)
		}
	}
	for i, other := range wider {
		n, err := d.Messages.Count(ctx, other)
		if err != nil {
			return err
		}
		if n.N > 0 {
			d.Printf("%s, it would be %s: %s", how[i], storesession.FormatCount(n, "message"), d.Command("messages", other))
			break
		}
	}
	return nil
}

// indexedIDPrefix is how many characters of an id the store indexes.
const indexedIDPrefix = 8

// findMessage finds the newest message with an id, or the one with a number, which is written #12.
func findMessage(ctx context.Context, d *storesession.Session, within failures.Filter, ref string) (int64, error) {
	within = within.And("state", "all")
	f := within.And("id", ref)
	if n, ok := strings.CutPrefix(ref, "#"); ok {
		f = within.And("number", n)
	}
	found, err := d.Messages.Search(ctx, f, failures.Paging{})
	if err == nil && len(found.Items) == 0 && len(ref) > indexedIDPrefix {
		f = within.And("id", ref[:indexedIDPrefix])
		found, err = d.Messages.Search(ctx, f, failures.Paging{Size: 1000})
		found.Items = slices.DeleteFunc(found.Items, func(m failures.Summary) bool { return !strings.HasPrefix(m.ID, ref) })
	}
	all := found.Items
	switch {
	case err != nil:
		return 0, err
	case len(all) == 0:
		d.WarnIfIncomplete()
		return 0, cmdutil.Incomplete("no such message was found in the store. To search errors, headers and bodies: " + d.Command("messages", within.And("", ref)))
	case slices.ContainsFunc(all, func(m failures.Summary) bool { return m.ID != all[0].ID }):
		return 0, cmdutil.Incomplete("several messages fit, so name one by its number: " + d.Command("messages", f))
	case len(all) > 1:
		d.Notef("this is the newest with that id; all of them: %s", d.Command("messages", f))
	}
	return all[0].Number, nil
}

// ResolveMessage returns the number of the message that ref names. An id may consist of digits, too,
// but the number wins.
func ResolveMessage(ctx context.Context, d *storesession.Session, ref string) (int64, error) {
	n, err := strconv.ParseInt(ref, 10, 64)
	if err != nil || ref[0] < '1' || n > d.Snapshot.Newest {
		return findMessage(ctx, d, "", ref)
	}
	byID := failures.Filter("state:all").And("id", ref)
	others, err := d.Messages.Count(ctx, byID)
	if others.N > 0 {
		d.Warnf("%d is taken as a number in the store, but it is an id, too: %s", n, d.Command("messages", byID))
	} else {
		warnIfInOthers(ctx, d, ref)
	}
	return n, err
}

// warnIfInOthers is for somebody who means an order's number. Short numbers occur in most messages.
func warnIfInOthers(ctx context.Context, d *storesession.Session, number string) {
	const minDigits = 3
	if len(number) < minDigits {
		return
	}
	byWord := failures.Filter("state:all").And("", number)
	found, _ := d.Messages.Search(ctx, byWord, failures.Paging{Size: 2}) // it is only for a warning
	if slices.ContainsFunc(found.Items, func(m failures.Summary) bool { return fmt.Sprint(m.Number) != number }) {
		d.Warnf("%s is taken as a number in the store, but other messages contain it: %s", number, d.Command("messages", byWord))
	}
}

// ShowFrom shows a message that the store has taken from p.
func ShowFrom(ctx context.Context, d *storesession.Session, stored *failures.Place, p triage.Place, ref string, onlyBody bool) error {
	within := storebackend.AndAnyOf(storebackend.QueueFilter(stored), "queue", p.Of)
	if p.Of != "" && !p.Strict {
		within = within.And("queue", "")
	}
	number, err := findMessage(ctx, d, within, ref)
	if err != nil {
		return err
	}
	return ShowStored(ctx, d, number, onlyBody)
}

// maxBodyShown is how much of a stored body people get without --body.
const maxBodyShown = 64 << 10

// ShowStored prints one stored message, or only its body.
func ShowStored(ctx context.Context, d *storesession.Session, number int64, onlyBody bool) error {
	detail := triage.Detail{Headers: true, Body: true, Text: true}
	if !d.JSON() && !onlyBody {
		detail.Bytes = maxBodyShown
	}
	m, err := d.Messages.Open(ctx, number, detail.Bytes)
	if err != nil {
		return err
	}
	defer d.ReportWithheld(&m, onlyBody)
	switch {
	case onlyBody && m.Stored == nil:
		return storebackend.ErrPayloadNeedsOperator
	case onlyBody:
		return d.WriteBody(d.Body(&m))
	}
	isSecret := incident.IsSecretTitle(m.Error)
	d.Hide(&m, detail)
	e := m.Entry
	// its library's limit was that of the queue
	e.Group = m.Group
	e.Position = int(m.Number)
	e.DeletedBy = ""
	if d.JSON() {
		return d.EmitJSON(struct {
			triage.Entry
			Store failures.Message `json:"store"`
		}{e, m.Message})
	}
	title := render.ErrorTitle(m.Error)
	fmt.Fprintln(d.Stdout, d.Heading(title))
	v := render.Details{W: d.Stdout}
	detail.Body = m.Stored != nil
	e.ID = m.ID
	v.Opening(e, title, storedStateText(m.Message, e), detail, d.Now())
	printStoreFields(&v, m.Message)
	v.Failure(e, d.Now())
	if m.Stored != nil {
		v.OtherHeaders(m.Stored.Message, e)
	}
	d.PrintHistory(m.History)
	if e.BodyCut {
		d.Suggest("whole body", d.Command(fmt.Sprintf("show %d --body", number), ""))
	}
	switch {
	case m.State == failures.Waiting && !isSecret:
		suggestReplay(d, "replay it", storebackend.NumberFilter(number), e.Reason == broker.ReasonMalformed)
	case m.State == failures.Discarded:
		d.Suggest("its discard", d.Command(fmt.Sprint("plan show ", m.Plan), ""))
	}
	return nil
}

// storedStateText is followed by the time of the failure, which is not that of a later state.
func storedStateText(m failures.Message, e triage.Entry) string {
	text := fmt.Sprintf("message %d, %s", m.Number, storesession.DisplayName(m.State))
	if m.State != failures.Waiting && (e.Attempt > 0 || !e.FailedAt.IsZero()) {
		return text + "; it failed"
	}
	return text
}

// printStoreFields writes what only the store knows of a message.
func printStoreFields(v *render.Details, m failures.Message) {
	v.Field("reason", m.Reason)
	v.Field("taken from", fmt.Sprintf("%s on %s, at %s", m.Place, m.Broker, render.Timestamp(m.ArrivedAt)))
	v.Field("earlier", render.UnlessZero("this is the failed replay of message ", m.Earlier))
	v.Field("edited", render.UnlessZero("a replay starts from the original, message ", m.Original))
	for _, twin := range m.Twins {
		v.Field("twin", fmt.Sprintf("message %d is another copy of the same failure", twin))
	}
	if m.MaybeTwice {
		v.Field("twin", "it may be here twice: the broker delivered it again, and the store had an equal one")
	}
	for _, item := range m.Items {
		v.Field(fmt.Sprint("plan ", item.Plan), plancmd.ItemText(item))
	}
}
