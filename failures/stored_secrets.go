package failures

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/driver/resolve"
	"github.com/holdfast-mq/holdfast/internal/driver/secretnames"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/triage"
)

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
