package searchcmd

import (
	"context"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/storesession"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// A list of failures ends with commands that the user can paste. This file suggests the replay of a group of stored
// messages that failed for the same reason, unless a replay would refuse them.

// suggestForGroup suggests what to do about g: list its messages, and replay them if that can work.
func (o overview) suggestForGroup(ctx context.Context, g failures.Group) error {
	f := o.filter
	if !f.Has("group") { // two conditions on the group are alternatives, and would widen the filter
		f = f.And("group", g.ID)
	}
	o.Suggest("its messages", o.Command("messages", f))
	advice, err := o.Groups.Advice(ctx, &o.Snapshot, o.filter, g.ID)
	if err != nil {
		return err
	}
	if advice.Do != "" {
		o.Suggest("advice", render.Printable(advice.Do+". "+advice.Because))
	}
	if IsSecretGroup(o.Session, &g) { // a replay would refuse its messages
		return nil
	}
	f = withConsumerGroupsOf(f, g)       // on Kafka, a replay needs the queues' full names, TOPIC/GROUP
	if g.States[failures.Waiting] == 0 { // none of its messages still needs a person
		return nil
	}
	// Pinned keeps the suggested command to the messages that the store has now.
	if advice.KeepsTrying() { // the advice is a replay with --keep-trying
		pinned := f.Without("state").Pinned(o.Snapshot.At, o.Snapshot.Newest)
		o.Suggest("keep trying", o.ReplayCommand(pinned, "--keep-trying", "--why REASON"))
	} else {
		allAreMalformed := g.Reasons[string(broker.ReasonMalformed)] == g.Count
		suggestReplay(o.Session, "replay them", f.Pinned(o.Snapshot.At, o.Snapshot.Newest), allAreMalformed)
	}
	return nil
}

// suggestReplay suggests a dry run of a replay of f. It drops any condition on the state, so that the replay takes only
// failed messages. A message that was replayed before may have been processed, even if its consumer has not reported
// that.
//
// malformed says that the consumer could not decode the messages. A replay takes those only with --malformed.
func suggestReplay(session *storesession.Session, purpose string, f failures.Filter, malformed bool) {
	var flags []string
	if malformed {
		flags = []string{"--malformed"}
	}
	if f.Has("state") {
		purpose = "the failed"
		f = f.Without("state")
	}
	session.Suggest(purpose, session.ReplayCommand(f, append(flags, "--dry-run")...))
}

// IsSecretGroup reports whether all messages of g match sensitive_keys, the store's rule for messages with secrets. A
// replay refuses those. Usually the group's title says so. But a new rule changes the title only when the store has
// grouped the messages again, so this also compares the rule with their queues.
func IsSecretGroup(session *storesession.Session, g *failures.Group) bool {
	rule, _ := sensitive.Parse(session.Snapshot.Policy.SensitiveKeys) // the store has validated its policy
	hasOtherQueue := slices.ContainsFunc(textfmt.LargestFirst(g.Queues), func(queue string) bool { return !rule.Covers(queue) })
	ruleCoversAll := len(g.Queues) > 0 && !hasOtherQueue
	return incident.IsSecretTitle(g.Title) || ruleCoversAll
}
