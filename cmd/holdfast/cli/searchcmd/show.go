package searchcmd

import (
	"context"
	"fmt"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/plancmd"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storebackend"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/triage"
)

// This file prints one message of the failure store, or a held one, for holdfast show. The store gives each message a number, in
// addition to the id that it came with.

// ShowFrom shows the message that ref names, among those that the store has taken from failureQueue. If
// several work queues share that queue, selected.Of may limit the search to the messages of one.
func ShowFrom(ctx context.Context, session *storesession.Session, failureQueue *failures.Place, selected triage.Place, ref string, onlyBody bool) error {
	within := storebackend.AndAnyOf(storebackend.QueueFilter(failureQueue), "queue", selected.Of)
	if selected.Of != "" && !selected.Strict {
		// Conditions on the queue are alternatives, so this adds the messages whose work queue is unknown.
		within = within.And("queue", "")
	}
	number, err := findMessage(ctx, session, within, ref)
	if err != nil {
		return err
	}
	return ShowStored(ctx, session, number, onlyBody)
}

// maxBodyShown is how much of a stored body people get without --body.
const maxBodyShown = 64 << 10

// Show prints the stored message that ref names, or the held one with that key.
func Show(ctx context.Context, session *storesession.Session, ref string, onlyBody bool) error {
	number, err := ResolveMessage(ctx, session, ref)
	if err == nil {
		return ShowStored(ctx, session, number, onlyBody)
	}
	unstored, heldErr := session.Failed().Unstored(ctx, failures.Filter("").And("id", ref))
	if heldErr != nil || unstored.HeldCount != 1 || len(unstored.HeldMessages) != 1 {
		PrintNotes(session, unstored.Notes)
		return err
	}
	held := unstored.HeldMessages[0]
	detail := detailToShow(session, onlyBody)
	m, err := session.Messages.OpenHeld(ctx, held, detail.Bytes)
	if err != nil {
		return err
	}
	if err := printMessage(session, m, held.Key, onlyBody); err != nil || onlyBody || session.JSON() {
		return err
	}
	const malformed = false
	suggestReplay(session, "replay it", failures.HeldFilter(failures.Source{Broker: held.Broker, Queue: held.Queue}, held.Key), malformed)
	return nil
}

func detailToShow(session *storesession.Session, onlyBody bool) triage.Detail {
	detail := triage.Detail{Headers: true, Body: true, Text: true}
	if !session.JSON() && !onlyBody {
		detail.Bytes = maxBodyShown
	}
	return detail
}

// ShowStored prints the stored message with this number, or only its body.
func ShowStored(ctx context.Context, session *storesession.Session, number int64, onlyBody bool) error {
	m, err := session.Messages.Open(ctx, number, detailToShow(session, onlyBody).Bytes)
	if err != nil {
		return err
	}
	return printMessage(session, m, fmt.Sprint(number), onlyBody)
}

// printMessage prints a stored or a held message. ref is its number or its key.
func printMessage(session *storesession.Session, m storebackend.Message, ref string, onlyBody bool) error {
	detail := detailToShow(session, onlyBody)
	defer session.ReportWithheld(&m, onlyBody)
	switch {
	case onlyBody && m.Stored == nil:
		return storebackend.ErrPayloadNeedsOperator
	case onlyBody:
		return session.WriteBody(session.Body(&m))
	}
	isSecret := incident.IsSecretTitle(m.Error) // the setting sensitive_keys covers it, so a replay refuses it
	session.Hide(&m, detail)
	entry := storedEntry(&m)
	if session.JSON() {
		return session.EmitJSON(struct {
			triage.Entry
			Store failures.Message `json:"store"`
		}{entry, m.Message})
	}
	title := render.ErrorTitle(m.Error)
	fmt.Fprintln(session.Stdout, session.Heading(title))
	out := render.Details{W: session.Stdout}
	detail.Body = m.Stored != nil // a console may withhold the payload
	entry.ID = m.ID
	out.Opening(entry, title, stateText(m.Message, ref, entry), detail, session.Now())
	printStoreFields(&out, m.Message)
	out.Failure(entry, session.Now())
	if m.Stored != nil {
		out.OtherHeaders(m.Stored.Message, entry)
	}
	session.PrintHistory(m.History)
	if entry.BodyCut {
		session.Suggest("whole body", session.Command("show "+ref+" --body", ""))
	}
	switch {
	case m.State == failures.Waiting && !isSecret: // it has failed, and nobody has dealt with it
		suggestReplay(session, "replay it", storebackend.NumberFilter(m.Number), entry.Reason == broker.ReasonMalformed)
	case m.State == failures.Discarded:
		session.Suggest("its discard", session.Command(fmt.Sprint("plan show ", m.Plan), ""))
	}
	return nil
}

// storedEntry returns the entry of m with the store's group and number.
func storedEntry(m *storebackend.Message) triage.Entry {
	entry := m.Entry
	entry.Group = m.Group
	entry.Position = int(m.Number)
	entry.DeletedBy = "" // it says what would delete the message from its queue, which does not apply to the store
	return entry
}

// stateText names a message and its state. The caller appends the attempts and the time of the failure. After a
// state such as "discarded", that would read as the time of the discard, so the text then ends in "it failed".
func stateText(m failures.Message, ref string, entry triage.Entry) string {
	text := fmt.Sprintf("message %s, %s", ref, storesession.DisplayName(m.State))
	hasFailureDetails := entry.Attempt > 0 || !entry.FailedAt.IsZero()
	if m.State != failures.Waiting && hasFailureDetails {
		return text + "; it failed"
	}
	return text
}

// printStoreFields writes what only the store knows of a message.
func printStoreFields(out *render.Details, m failures.Message) {
	out.Field("reason", m.Reason)
	if m.State == failures.Held {
		out.Field("held in", m.Place+" on "+m.Broker)
		return
	}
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
