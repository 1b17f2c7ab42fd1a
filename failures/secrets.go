package failures

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"log/slog"
	"slices"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/message/envelope"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

// Some messages carry a credential, such as the token of a password reset. The setting sensitive_keys is the rule that
// names these secret messages, by routing key or by queue. They are dropped on their way into the store, and those that
// it has already are hidden.

// counterSecretsDropped counts the secret messages that were not stored. It changes under failuredb.LockArrivals.
const counterSecretsDropped = "secrets_dropped"

// checkSensitiveKeys refuses a rule that cannot be read, or that could not work on one of the brokers.
func (p *Policy) checkSensitiveKeys(brokers []Broker) error {
	if _, err := sensitive.Parse(p.SensitiveKeys); err != nil {
		return errorf(ErrInvalid, "sensitive_keys: %v", err)
	}
	for _, b := range brokers {
		if err := sensitive.Check(p.SensitiveKeys, b.Driver); err != nil {
			return errorf(ErrInvalid, "sensitive_keys, on %q: %v", b.Name, err)
		}
	}
	return nil
}

// secrets returns the rule of p, which may be nil. See [secretRule] for that of the store.
func (p *Policy) secrets() (rule sensitive.Rule) {
	if p != nil {
		rule, _ = sensitive.Parse(p.SensitiveKeys) // checkSensitiveKeys reports the error
	}
	return rule
}

// secretRule returns the rule of the store's policy. It fails the transaction if that cannot be parsed.
func secretRule(t *tx) sensitive.Rule {
	rule, err := sensitive.Parse(loadPolicy(t).SensitiveKeys)
	if err != nil {
		t.Fail(fmt.Errorf("%w: sensitive_keys: %w", store.ErrSchema, err))
	}
	return rule
}

// flagSecretsByQueueAlias finds the messages whose queue the rule names by another spelling, as shop/orders for SQS's
// shop-orders. If the rule has the exact name, it flags them to be dropped. If only a wildcard matches, they are stored
// but hidden, because the wildcard may reach further than its author knew.
//
// A lookup can take a request to the broker, so this runs before the transaction that stores the batch. It fails while
// a name cannot be looked up, and the batch then stays on the broker. It returns the policy that it has applied, or nil
// if the driver has one name for each queue.
func (in Intake) flagSecretsByQueueAlias(ctx context.Context, incoming []incomingMessage, driver broker.Driver) (policy *Policy, err error) {
	if !secretnames.HasSpellings(driver) {
		return nil, nil
	}
	var rule sensitive.Rule
	err = in.db.read(ctx, "reading sensitive_keys", func(t *tx) error {
		policy = new(loadPolicy(t))
		rule = secretRule(t)
		return nil
	})
	if err != nil || len(rule.QueuePatterns()) == 0 {
		return policy, err
	}
	matcher := secretnames.New(rule, driver)
	for i, m := range incoming {
		if moves.RuleCovers(rule, m.Stored) { // dropSecrets finds it without a lookup
			continue
		}
		match, err := matcher.Match(ctx, broker.Origin{Queue: m.Queue}, m.Message.Origin, triage.Origin(m.Stored))
		if err != nil {
			return nil, err
		}
		incoming[i].inSecretQueue = match.Exact
		if match.Spelling != "" { // the rule matches this spelling, exactly or by a wildcard
			// Flag it as hidden. The digest stays as it is, so a duplicate is recognised even if the rule changes.
			incoming[i].envelope = envelope.Append(nil, sensitive.HideAs(m.Stored, match.Spelling))
		}
	}
	return policy, nil
}

// failureToGroup returns the error by which a message is grouped. For one that the store hides as secret, that is a
// fixed text, which keeps the real error out of titles and the search index.
func failureToGroup(m *broker.Stored) string {
	if sensitive.HiddenAs(m) != "" {
		return sensitive.HiddenError
	}
	return triage.Failure(m)
}

// secretReport records what the rule has done with one batch.
type secretReport struct {
	dropped   []*broker.Stored
	unchecked int // stored messages that had no routing key to compare
}

// dropSecrets returns the messages that may be stored, and counts the others in the store.
func dropSecrets(t *tx, incoming []incomingMessage) (kept []incomingMessage, report secretReport) {
	rule := secretRule(t)
	if !rule.On() {
		return incoming, report
	}
	for _, m := range incoming {
		// Only the rule drops a message. A consumer's flag for secrets (see [sensitive.Mark]) just hides one, because a
		// handler may have copied that header to another message.
		if m.inSecretQueue || moves.RuleCovers(rule, m.Stored) {
			report.dropped = append(report.dropped, m.Stored)
			continue
		}
		kept = append(kept, m)
		if rule.Unchecked(triage.Origin(m.Stored)) {
			report.unchecked++
		}
	}
	if n := len(report.dropped); n > 0 {
		t.SetCounter(counterSecretsDropped, t.Counters[counterSecretsDropped]+int64(n))
	}
	return kept, report
}

func (r secretReport) log(logger *slog.Logger, in Intake) {
	for _, m := range r.dropped {
		logger.Warn("a message matches sensitive_keys: it was dropped and not stored", "broker", in.brokerName, "queue", in.queue,
			"key", sanitize(triage.Origin(m).Key, maxName), "message_id", sanitize(m.Message.ID, maxName))
	}
	if r.unchecked > 0 {
		logger.Warn("messages have no routing key to compare with sensitive_keys, and were stored; if their queue carries secrets, add queue:NAME",
			"broker", in.brokerName, "queue", in.queue, "count", r.unchecked)
	}
}

// The store can have secrets that arrived before their rule, or that an older release did not recognise by their
// queue's name. The rule neither deletes nor rewrites those. Instead, each is flagged as hidden when it is loaded,
// except by [Store.Rescue], so that pages, searches, plans and commands treat it as a secret for as long as the rule
// matches it.

// counterHiddenSecrets is the [secretsDigest] for which the groups and the index were made.
const counterHiddenSecrets = "hidden_secrets"

// hideSecrets flags the loaded messages that the rule matches, except during a [Store.Rescue]. It takes the flag off a
// message that was stored with one, if the rule no longer matches it.
func hideSecrets(t *tx, messages []storedMessage) {
	if len(messages) == 0 || t.rescuing {
		return
	}
	rule := secretRule(t)
	isSecret := storedSecretTest(t, rule)
	for i, m := range messages {
		flaggedAs := sensitive.HiddenAs(m.Stored) // the flag: the name of its queue that a rule has matched
		switch {
		case flaggedAs != "" && !rule.Covers(flaggedAs) && !isSecret(m):
			messages[i].Stored = sensitive.HideAs(m.Stored, "")
		case !sensitive.IsHidden(m.Stored) && isSecret(m):
			messages[i].Stored = sensitive.HideAs(m.Stored, cmp.Or(m.Queue, "*")) // an empty name would be no flag
		}
	}
}

// storedSecretTest returns a test of whether the rule covers a stored message. It also knows the other spellings of
// queues that servers have looked up on the message's broker: see queue_names.go.
func storedSecretTest(t *tx, rule sensitive.Rule) func(storedMessage) bool {
	byPlace := map[int64]sensitive.Rule{}
	if len(rule.QueuePatterns()) > 0 && len(t.queueNames()) > 0 {
		byBroker := map[string]sensitive.Rule{}
		for brokerName, known := range t.queueNames() {
			byBroker[brokerName] = secretnames.WidenByTable(rule, resolve.Table{brokerName: known})
		}
		for _, place := range loadDrainedQueues(t) {
			byPlace[place.id] = byBroker[place.Broker]
		}
	}
	return func(m storedMessage) bool {
		return moves.RuleCovers(rule, m.Stored) || moves.RuleCovers(byPlace[m.queueID], m.Stored)
	}
}

// exactSecretNames returns the queues that the rule names without a wildcard.
func exactSecretNames(t *tx) (names []string) {
	for _, pattern := range secretRule(t).QueuePatterns() {
		if pattern.IsExact() {
			names = append(names, pattern.Text)
		}
	}
	return names
}

// secretsDigest returns a hash that changes when the rule may match other stored messages: with the rule itself, or
// with a newly known spelling of a queue. It is zero only without a rule.
func secretsDigest(p Policy, names resolve.Table) int64 {
	if len(p.SensitiveKeys) == 0 {
		return 0
	}
	rule := p.secrets()
	queues := map[Source]bool{} // those that the rule matches only by another spelling
	for brokerName, known := range names {
		for queue := range secretnames.KnownQueues(rule, known) {
			if !rule.Covers(queue) {
				queues[Source{brokerName, queue}] = true
			}
		}
	}
	digest := fnv.New32a()
	_, _ = fmt.Fprint(digest, slices.Sorted(slices.Values(p.SensitiveKeys)), queues) // fmt sorts a map by its keys
	return int64(digest.Sum32()) + 1
}

// saveSecretsDigest stores the [secretsDigest], and reports whether it has changed. The caller then calls
// [reindexAfterHidingChange].
func saveSecretsDigest(t *tx, p Policy, names resolve.Table) (changed bool) {
	digest := secretsDigest(p, names)
	if digest == t.Counters[counterHiddenSecrets] {
		return false
	}
	t.SetCounter(counterHiddenSecrets, digest)
	return true
}

// reindexAfterHidingChange has all messages grouped and indexed again, after a change of what is hidden. Both the
// groups and the index quote errors.
func reindexAfterHidingChange(t *tx, by Act) {
	t.NextID(counterHideChanges)
	if t.Counters[counterGrouped] > 0 {
		startReread(t, by)
	}
}

// quotesOfSecrets finds the words of newly hidden messages that their groups still show, so that [forgetQuotes] can
// remove them. Call it before a reread moves these messages from the group of their real error to that of
// [sensitive.HiddenError].
func quotesOfSecrets(t *tx, parsed []*parsedMessage) (quotes []groupQuote) {
	hidden := slices.DeleteFunc(slices.Clone(parsed), func(m *parsedMessage) bool { return sensitive.HiddenAs(m.Stored) == "" })
	if len(hidden) == 0 {
		return nil
	}
	bySeq, seqs := indexBySeq(hidden)
	var seq int64
	var id, root string
	t.Each(`SELECT s.seq, g.id, g.root FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {groups} g ON g.id = b.group_id WHERE s.seq = ANY($1)`,
		sqlArgs{seqs}, sqlArgs{&seq, &id, &root}, func() {
			m := bySeq[seq]
			if oneOf(m.group.ID, id, root) { // it was already grouped as hidden
				return
			}
			failure := triage.Failure(m.Stored)
			words := masked.Entirely(m.Stored).Quoted(failure)
			unhidden := parsedMessage{reading: fingerprint.Read(failure)}
			for _, own := range unhidden.countedGroups(id) {
				quotes = append(quotes, groupQuote{group: id, root: root, countedIn: own, words: words, erased: true})
			}
		})
	return quotes
}
