package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/store"
)

// These are the steps of `holdfast serve --check` for one broker: see [StoreService.Check]. They call say for each line
// of its output.

// checkBroker tests the broker's login, its permissions, its inboxes and the queues that its entry names.
func (svc *StoreService) checkBroker(ctx context.Context, b *ServedBroker, say func(string, ...any)) error {
	if errors.Is(b.Config.checkExists(), os.ErrNotExist) { // opening an embedded broker would create it
		say("serve will create the embedded broker %q", b.Name)
		for _, q := range b.Queues {
			say("serve will take the parked messages of %s there, once that queue exists", q.Name)
		}
		for _, q := range b.DeadLetters {
			say("serve will empty %s there, once that queue exists", q.Name)
		}
		inboxes, err := svc.openInboxes(ctx, b, nil)
		return errors.Join(err, b.checkInboxes(ctx, inboxes))
	}
	opened, problems := svc.openBroker(ctx, b)
	if opened.Driver == nil {
		return problems
	}
	problems = errors.Join(problems, b.checkInboxes(ctx, opened.Inboxes))
	probe := GatherConfig{Broker: b.Config, Management: b.Management, VHost: VHostOf(b.Config.URL), Open: svc.Open}
	if err := CheckReachable(ctx, probe); err != nil {
		problems = errors.Join(problems, b.errorf("%w", err))
	}
	problems = errors.Join(problems, b.checkDrains(ctx, opened, say), svc.checkGrants(ctx, b, opened))
	return problems
}

// checkGrants tests the permissions that serve needs, on a broker whose driver can do that.
func (svc *StoreService) checkGrants(ctx context.Context, b *ServedBroker, opened failures.Broker) error {
	grants, can := opened.Driver.(broker.GrantChecker)
	if !can || !svc.Config.needsReceipts() { // without receipts, serve only watches
		return nil
	}
	receiptQueue := svc.Config.ReceiptQueue
	if s, err := svc.Store(ctx); err == nil && receiptQueue == "" {
		receiptQueue, _ = s.ReceiptQueue(ctx) // the name that the store has chosen; checkStore reports the error
	}
	// Consumers report the outcome of replays on the receipt queue. A store that does not exist yet will choose a random
	// name for it, so "new" tests the same rights.
	needs := broker.Needs{Role: broker.RoleStore, Receipts: cmp.Or(receiptQueue, "new")}
	for _, q := range slices.Concat(b.DeadLetters, b.Unchecked) {
		needs.DeadLetters = append(needs.DeadLetters, q.Name)
	}
	err := grants.CheckGrants(ctx, needs)
	for _, q := range b.Queues {
		err = errors.Join(err, grants.CheckGrants(ctx, broker.Needs{Role: broker.RoleStore, Queue: q.Name}))
	}
	if err != nil {
		return b.errorf("%w", err)
	}
	return nil
}

// checkInboxes tests each inbox by looking up a message id that it will not have.
func (b *ServedBroker) checkInboxes(ctx context.Context, inboxes []failures.Inbox) (problems error) {
	for _, in := range inboxes {
		if _, err := in.Records.Handled(ctx, in.Consumer, "holdfast serve --check"); err != nil && !errors.Is(err, store.ErrNotFound) {
			problems = errors.Join(problems, b.errorf("the inbox of %s: %w", in.Consumer, err))
		}
	}
	return problems
}

// checkDrains says for each of opened.Queues whether serve can empty it, and fails for a queue that is missing or seems
// to have live work.
func (b *ServedBroker) checkDrains(ctx context.Context, opened failures.Broker, say func(string, ...any)) (problems error) {
	for _, queue := range opened.Queues {
		depth, err := opened.Driver.Depth(ctx, queue)
		if err == nil || errors.Is(err, broker.ErrUnsupported) { // the latter only means that it cannot be counted
			refusal := b.guard.dryRun(ctx, queue, say) // fails if the queue seems to have live work
			err = cmp.Or(refusal, err)
		}
		switch {
		case err == nil:
			say("serve will empty %s on the broker %q; messages there now: %d", queue, b.Name, depth.Messages)
		case errors.Is(err, broker.ErrUnsupported):
			say("serve will empty %s on the broker %q, which cannot count the messages there", queue, b.Name)
		case errors.Is(err, broker.ErrMissing):
			hints := strings.ReplaceAll(b.deadLettersHint(queue), ". ", "\n") // a line for each sentence
			problems = errors.Join(problems, b.errorf("%w: there is no queue %q. A consumer creates its parked queue when it first starts%s", broker.ErrMissing, queue, hints))
		case errors.Is(err, broker.ErrUnreachable), errors.Is(err, broker.ErrCredentials):
			return errors.Join(problems, b.errorf("%w", err)) // the other queues would say the same
		default:
			problems = errors.Join(problems, b.errorf("%w", err))
		}
	}
	return problems
}

const findQueuesHint = ". holdfast console finds and shows dead-letter queues, and its --print-config writes the file"

// deadLettersHint returns sentences to append to the error about a missing queue. A likely cause is that a dead-letter
// queue was listed under "queues", so that serve looks for a parked queue of it.
func (b *ServedBroker) deadLettersHint(missing string) string {
	if _, isEmbedded := b.guard.broker.(*embeddedBroker); isEmbedded && strings.HasSuffix(missing, ".parked") {
		return fullNameHint + findQueuesHint
	}
	for _, q := range b.Queues {
		if parked, _ := b.guard.broker.ParkedPlace(q.Name); parked == missing {
			return fmt.Sprintf(". If %s is itself a dead-letter queue, list it under dead_letters in the --config file instead: "+
				"brokers: {%s: {dead_letters: [%q]}}", q.Name, b.Name, q.Name) + findQueuesHint
		}
	}
	if strings.ContainsAny(missing, "*?") {
		return ". A pattern needs a * and no #, and unchecked_dead_letters takes only whole names" + findQueuesHint
	}
	return findQueuesHint
}

// checkWatched fails if a serve that only watches could not list the queues.
func (b *ServedBroker) checkWatched(ctx context.Context, say func(string, ...any)) error {
	var names queueNameCache
	names.current(ctx, b.guard.broker) // sets names.err and names.listable
	switch {
	case names.err != nil:
		return b.errorf("watching needs a list of the queues: %w", names.err)
	case !names.listable && VHostOf(b.Config.URL) == "":
		say("warning: some queues of the broker %q will not be watched: %v", b.Name, errNoQueueList)
	default:
		say("serve will watch the queues of the broker %q, and move no message", b.Name)
	}
	return nil
}

// checkScan says which queues the patterns match, and which failed messages serve leaves on the broker.
func (b *ServedBroker) checkScan(ctx context.Context, say func(string, ...any)) error {
	found := b.finder.scan(ctx, b.guard.catalog(), DefaultTimeout)
	problems := b.checkDrains(ctx, failures.Broker{Driver: b.guard.driver, Queues: found.matchedNames()}, say)
	alreadyWarnedOf := b.guard.warnOfUndrainedDeadLetters(ctx, slices.Concat(b.finder.named, found.matchedNames()), say)
	for _, q := range found.untaken {
		if !slices.Contains(alreadyWarnedOf, q.Queue) {
			say("warning: serve leaves %s in %s on the broker %q", textfmt.Amount(q.Messages, "message"), q.Queue, b.Name)
		}
	}
	switch {
	case !b.HasPatterns(): // the cases below concern only patterns
	case errors.Is(found.err, queues.ErrNoList):
		return b.errorf("%w: %w, so patterns find nothing: name the queues", broker.ErrConfig, found.err)
	case found.listFailedEntirely && len(found.matched) == 0:
		return b.errorf("patterns need a list of the queues: %w", found.err)
	case found.err != nil:
		say("warning: the patterns may miss queues on the broker %q: %v", b.Name, found.err)
	case len(found.matched) == 0:
		say("no queue on the broker %q matches a pattern yet", b.Name)
	}
	return problems
}
