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
	var columnFlags []string
	cmd := &cobra.Command{
		Use:     "messages [FILTER]",
		Short:   "Find messages in the failure store by any id or word",
		Long:    "Messages lists the stored messages that match, the newest first. A word or an id is also searched\namong held and retrying messages.\n\n" + storesession.FilterHelp,
		Example: "  holdfast messages ORD-10023\n  holdfast messages group:5b0c since:2h\n  holdfast messages state:all '\"no funds\"'",
		RunE: db.RunE(r, func(ctx context.Context, session *storesession.Session, args []string) error {
			names, err := columns.Parse(columnFlags...)
			if err != nil {
				return cmdutil.Usagef("--columns: %v", err)
			}
			defer session.WarnIfIncomplete()
			f, err := resolvePasted(ctx, session, storebackend.FilterFromArgs(args))
			if err != nil {
				return err
			}
			if session.CSV() {
				return WriteMessagesCSV(ctx, session, f, names, page.Given)
			}
			return listMessages(ctx, session, f, page, names...)
		}),
	}
	db.Add(cmd)
	page.Add(cmd, 20)
	cmd.Flags().StringArrayVar(&columnFlags, "columns", nil, "show these `FIELDS`, such as body.customer.id,header.tenant, instead of those that differ")
	return cmd
}

// searchLine ends a list of messages in --output json. It says how many match, and what the search has covered.
type searchLine struct {
	storesession.LineType
	Matching   failures.Count   `json:"matching"`
	Filter     failures.Filter  `json:"filter"` // selects the same messages later
	Unread     int64            `json:"unread"` // new messages that the store has not indexed yet
	SearchedTo time.Time        `json:"searched_to,omitzero"`
	LongBodies bool             `json:"long_bodies,omitempty"`
	Unreadable int64            `json:"unreadable_bodies,omitempty"`
	Unchecked  triage.Unchecked `json:"unchecked,omitzero"`
	Scope      coverage.Scope   `json:"scope"`

	Returning *returning.Matches `json:"returning,omitempty"` // held and retrying messages, still on the broker
}

// listMessages prints one page of the stored messages that match, and then says what the search has not covered. chosen
// names the fields to show as columns.
func listMessages(ctx context.Context, session *storesession.Session, f failures.Filter, page storesession.PageFlags, chosen ...string) error {
	if _, err := f.States(); err != nil { // check f now, so that an error quotes it as it was typed
		return err
	}
	// The suggested commands and the next page must select the same messages later, when more have arrived.
	pinned := f.Pinned(session.Snapshot.At, session.Snapshot.Newest)
	searchCtx, notChecked := unchecked.Collect(ctx)
	progressCtx, clearProgress := session.ShowSearch(searchCtx)
	found, err := session.Messages.Search(progressCtx, pinned, page.Paging)
	clearProgress()
	if err != nil {
		return err
	}
	total := failures.Count{N: int64(len(found.Items))}
	if found.Next != 0 || page.From != 0 { // there are other pages
		if total, err = session.Messages.Count(searchCtx, f); err != nil {
			return err
		}
	}
	found.Unchecked = triage.Unchecked(notChecked.Count())
	total.N = max(total.N, int64(len(found.Items))) // a count may run out of time
	onBroker := searchBeyondStore(ctx, session, f, page.Paging)
	onBroker.printMatches(session)
	if err := listWithColumns(ctx, session, found.Items, f.Has("state"), chosen); err != nil {
		return err
	}
	scope := coverage.OfStore(&session.Snapshot.Status, session.Snapshot.Whole)
	scope.AddSearch(&found)
	scope.AddGap(onBroker.notSearched...)
	topicNotes := missedTopicNotes(session, f)
	scope.AddGap(topicNotes...)
	session.EmitIfJSON(searchLine{
		LineType: storesession.LineType{Type: "summary"}, Matching: total, Filter: pinned, Unread: session.Snapshot.Books.Unread,
		SearchedTo: found.SearchedTo, LongBodies: found.LongBodies, Unreadable: found.UnreadableBodies, Unchecked: found.Unchecked, Scope: scope,
		Returning: onBroker.matches,
	})
	hasNoMatch := total == failures.Count{} && found.Next == 0
	switch {
	case session.JSON(): // the summary above says it all
	case len(found.Items) == 0 && onBroker.found(): // the only matches are on the broker, and were printed above
	case hasNoMatch && len(topicNotes) > 0:
		session.Printf("No message matches under this name, but it may be a part of another queue.")
		noteAll(session, topicNotes)
	case hasNoMatch:
		err = explainEmpty(ctx, session, f, scope)
	default:
		suggestAfterList(session, found.Items, total, pinned)
		noteAll(session, topicNotes)
	}
	page.SuggestNextPage(session, found.Next, "messages", pinned, cmdutil.FlagArgs("columns", strings.Join(chosen, ","))...)
	onBroker.printGaps(session)
	reportSearchLimits(session, found)
	reportJoinedGroups(ctx, session, f)
	return err
}

// reportJoinedGroups says if f names a group that a person has joined to another one. The filter then selects only that
// part, although holdfast groups show opens the whole group.
func reportJoinedGroups(ctx context.Context, session *storesession.Session, f failures.Filter) {
	for _, id := range f.Values("group") {
		g, err := session.Groups.Get(ctx, id)
		if err != nil || strings.HasPrefix(g.ID, id) { // ignore an error: the list is right without this note
			continue
		}
		whole := f.Without("group").And("group", g.ID)
		if n, err := session.Messages.Count(ctx, whole); err == nil && n.N > 0 {
			session.Notef("%s is only a part of group %s, which has %s: %s", id, g.ID, storesession.FormatCount(n, "matching message"), session.Command("messages", whole))
		}
	}
}

// reportSearchLimits says which bodies a search did not cover.
func reportSearchLimits(session *storesession.Session, found failures.Found) {
	storesession.WarnUnchecked(session.Runtime, found.Unchecked)
	// If WarnUnchecked has warned, it has covered these bodies too, and named the cause.
	if found.UnreadableBodies > 0 && found.Unchecked.Count == 0 {
		session.Warnf("bodies that could not be decoded when they were stored: %d. Once they can be, run holdfast store reread", found.UnreadableBodies)
	}
	if found.LongBodies {
		session.Warnf("some bodies are long, and only their first %d KiB are searched", failures.Searched>>10)
	}
}

// suggestAfterList counts the listed messages, and suggests how to show the first and how to replay all.
func suggestAfterList(session *storesession.Session, shown []failures.Summary, total failures.Count, pinned failures.Filter) {
	session.Notef("")
	session.Notef("%d of %s shown", len(shown), storesession.FormatCount(total, "message"))
	if len(shown) == 0 {
		return
	}
	session.Suggest("the first", session.Command(fmt.Sprint("show ", shown[0].Number), ""))
	isReplayable := func(m failures.Summary) bool { return m.State == failures.Waiting && !incident.IsSecretTitle(m.Error) }
	if slices.ContainsFunc(shown, isReplayable) {
		suggestReplay(session, "replay all", withShownConsumerGroups(session, pinned, shown), !slices.ContainsFunc(shown, func(m failures.Summary) bool { return m.Reason != string(broker.ReasonMalformed) }))
	}
}

// explainEmpty says why a list is empty, and which wider filter finds something.
func explainEmpty(ctx context.Context, session *storesession.Session, f failures.Filter, scope coverage.Scope) error {
	answer := scope.Empty(coverage.Messages(f != ""))
	session.Printf("%s%s.", strings.ToUpper(answer[:1]), answer[1:])
	if s := &session.Snapshot; s.Whole && len(s.Places) == 0 {
		session.Printf("Nothing has arrived yet. To begin, name your queues in the configuration of holdfast serve.")
	} else if s.Whole && s.Books.Arrived == 0 {
		session.Printf("Nothing has arrived yet from %s.", textfmt.Count(len(s.Places), "queue"))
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
		n, err := session.Messages.Count(ctx, other)
		if err != nil {
			return err
		}
		if n.N > 0 {
			session.Printf("%s, it would be %s: %s", how[i], storesession.FormatCount(n, "message"), session.Command("messages", other))
			break
		}
	}
	return nil
}

// indexedIDPrefix is the length of the one prefix by which the store finds a long id. Otherwise it finds only whole
// ids.
const indexedIDPrefix = 8

// findMessage returns the number of the message that ref names, among those that match within. ref is an id, the start
// of one, or a number written as #12. A message that fails again after a replay keeps its id, so the newest with that
// id wins.
func findMessage(ctx context.Context, session *storesession.Session, within failures.Filter, ref string) (int64, error) {
	within = within.And("state", "all")
	f := within.And("id", ref)
	if n, ok := strings.CutPrefix(ref, "#"); ok {
		f = within.And("number", n)
	}
	found, err := session.Messages.Search(ctx, f, failures.Paging{})
	if err == nil && len(found.Items) == 0 && len(ref) > indexedIDPrefix { // ref may be a longer start of an id
		f = within.And("id", ref[:indexedIDPrefix])
		found, err = session.Messages.Search(ctx, f, failures.Paging{Size: 1000})
		found.Items = slices.DeleteFunc(found.Items, func(m failures.Summary) bool { return !strings.HasPrefix(m.ID, ref) })
	}
	all := found.Items
	switch {
	case err != nil:
		return 0, err
	case len(all) == 0:
		session.WarnIfIncomplete()
		return 0, cmdutil.Incomplete("no such message was found in the store. To search errors, headers and bodies: " + session.Command("messages", within.And("", ref)))
	case slices.ContainsFunc(all, func(m failures.Summary) bool { return m.ID != all[0].ID }):
		return 0, cmdutil.Incomplete("several messages fit, so name one by its number: " + session.Command("messages", f))
	case len(all) > 1:
		session.Notef("this is the newest with that id; all of them: %s", session.Command("messages", f))
	}
	return all[0].Number, nil
}

// ResolveMessage returns the store's number for the message that ref names, by that number or by its id. An id may
// consist of digits too. If both readings fit, the number wins, with a warning.
func ResolveMessage(ctx context.Context, session *storesession.Session, ref string) (int64, error) {
	n, err := strconv.ParseInt(ref, 10, 64)
	if err != nil || ref[0] < '1' || n > session.Snapshot.Newest {
		return findMessage(ctx, session, "", ref)
	}
	byID := failures.Filter("state:all").And("id", ref)
	others, err := session.Messages.Count(ctx, byID)
	if others.N > 0 {
		session.Warnf("%d is taken as a number in the store, but it is an id, too: %s", n, session.Command("messages", byID))
	} else {
		warnIfOthersContain(ctx, session, ref)
	}
	return n, err
}

// warnIfOthersContain warns if other messages contain the number, because the user may have meant an order's number,
// and not the store's. It ignores short numbers, which occur in most messages.
func warnIfOthersContain(ctx context.Context, session *storesession.Session, number string) {
	const minDigits = 3
	if len(number) < minDigits {
		return
	}
	byWord := failures.Filter("state:all").And("", number)
	found, _ := session.Messages.Search(ctx, byWord, failures.Paging{Size: 2}) // an error only costs the warning
	if slices.ContainsFunc(found.Items, func(m failures.Summary) bool { return fmt.Sprint(m.Number) != number }) {
		session.Warnf("%s is taken as a number in the store, but other messages contain it: %s", number, session.Command("messages", byWord))
	}
}

// ShowFrom shows the message that ref names, among those that the store has taken from the failure queue drained. If
// several work queues share that queue, selected may limit the search to the messages of one.
func ShowFrom(ctx context.Context, session *storesession.Session, drained *failures.Place, selected triage.Place, ref string, onlyBody bool) error {
	within := storebackend.AndAnyOf(storebackend.QueueFilter(drained), "queue", selected.Of)
	if selected.Of != "" && !selected.Strict {
		within = within.And("queue", "") // also the messages whose work queue is unknown
	}
	number, err := findMessage(ctx, session, within, ref)
	if err != nil {
		return err
	}
	return ShowStored(ctx, session, number, onlyBody)
}

// maxBodyShown is how much of a stored body people get without --body.
const maxBodyShown = 64 << 10

// ShowStored prints the stored message with this number, or only its body.
func ShowStored(ctx context.Context, session *storesession.Session, number int64, onlyBody bool) error {
	detail := triage.Detail{Headers: true, Body: true, Text: true}
	if !session.JSON() && !onlyBody {
		detail.Bytes = maxBodyShown
	}
	m, err := session.Messages.Open(ctx, number, detail.Bytes)
	if err != nil {
		return err
	}
	defer session.ReportWithheld(&m, onlyBody)
	switch {
	case onlyBody && m.Stored == nil:
		return storebackend.ErrPayloadNeedsOperator
	case onlyBody:
		return session.WriteBody(session.Body(&m))
	}
	isSecret := incident.IsSecretTitle(m.Error) // it matches sensitive_keys, so no replay sends it
	session.Hide(&m, detail)
	entry := m.Entry
	// its library's limit was that of the queue
	entry.Group = m.Group
	entry.Position = int(m.Number)
	entry.DeletedBy = ""
	if session.JSON() {
		return session.EmitJSON(struct {
			triage.Entry
			Store failures.Message `json:"store"`
		}{entry, m.Message})
	}
	title := render.ErrorTitle(m.Error)
	fmt.Fprintln(session.Stdout, session.Heading(title))
	out := render.Details{W: session.Stdout}
	detail.Body = m.Stored != nil
	entry.ID = m.ID
	out.Opening(entry, title, storedStateText(m.Message, entry), detail, session.Now())
	printStoreFields(&out, m.Message)
	out.Failure(entry, session.Now())
	if m.Stored != nil {
		out.OtherHeaders(m.Stored.Message, entry)
	}
	session.PrintHistory(m.History)
	if entry.BodyCut {
		session.Suggest("whole body", session.Command(fmt.Sprintf("show %d --body", number), ""))
	}
	switch {
	case m.State == failures.Waiting && !isSecret:
		suggestReplay(session, "replay it", storebackend.NumberFilter(number), entry.Reason == broker.ReasonMalformed)
	case m.State == failures.Discarded:
		session.Suggest("its discard", session.Command(fmt.Sprint("plan show ", m.Plan), ""))
	}
	return nil
}

// storedStateText names a message and its state. The caller appends the attempts and the time of the failure. After a
// later state, such as "discarded", the words "it failed" keep that from reading as the time of the discard.
func storedStateText(m failures.Message, entry triage.Entry) string {
	text := fmt.Sprintf("message %d, %s", m.Number, storesession.DisplayName(m.State))
	if m.State != failures.Waiting && (entry.Attempt > 0 || !entry.FailedAt.IsZero()) {
		return text + "; it failed"
	}
	return text
}

// printStoreFields writes what only the store knows of a message.
func printStoreFields(out *render.Details, m failures.Message) {
	out.Field("reason", m.Reason)
	out.Field("taken from", fmt.Sprintf("%s on %s, at %s", m.Place, m.Broker, render.Timestamp(m.ArrivedAt)))
	out.Field("earlier", render.UnlessZero("this is the failed replay of message ", m.Earlier))
	out.Field("edited", render.UnlessZero("a replay starts from the original, message ", m.Original))
	for _, twin := range m.Twins {
		out.Field("twin", fmt.Sprintf("message %d is another copy of the same failure", twin))
	}
	if m.MaybeTwice {
		out.Field("twin", "it may be here twice: the broker delivered it again, and the store had an equal one")
	}
	for _, item := range m.Items {
		out.Field(fmt.Sprint("plan ", item.Plan), plancmd.ItemText(item))
	}
}
