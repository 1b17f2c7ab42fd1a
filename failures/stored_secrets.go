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
// queue's name. They are never deleted or rewritten. Instead, each is hidden when it is loaded, so that pages, searches,
// plans and commands all treat it as a secret for as long as the rule matches it.

// counterHiddenSecrets is the [secretsDigest] for which the groups and the index were made.
const counterHiddenSecrets = "hidden_secrets"

// hideSecrets hides the messages that the rule matches, and no longer those that only an earlier rule has matched.
func hideSecrets(t *tx, messages []storedMessage) {
	if len(messages) == 0 || t.rescuing {
		return
	}
	rule := secretRule(t)
	isSecret := matchStored(t, rule)
	for i, m := range messages {
		spelling := sensitive.HiddenAs(m.Stored)
		switch {
		case spelling != "" && !rule.Covers(spelling) && !isSecret(m):
			messages[i].Stored = sensitive.HideAs(m.Stored, "")
		case !sensitive.IsHidden(m.Stored) && isSecret(m):
			messages[i].Stored = sensitive.HideAs(m.Stored, cmp.Or(m.Queue, "*"))
		}
	}
}

// matchStored applies the rule with the spellings of each message's own broker.
func matchStored(t *tx, rule sensitive.Rule) func(storedMessage) bool {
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

// exactSecretNames returns the names that the rule gives without a wildcard.
func exactSecretNames(t *tx) (names []string) {
	for _, pattern := range secretRule(t).QueuePatterns() {
		if pattern.IsExact() {
			names = append(names, pattern.Text)
		}
	}
	return names
}

// secretsDigest changes when the rule may match other stored messages. It is zero without a rule.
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

// noteSecrets records which messages are secret from now on, and reports whether that has changed.
func noteSecrets(t *tx, p Policy, names resolve.Table) (changed bool) {
	digest := secretsDigest(p, names)
	if digest == t.Counters[counterHiddenSecrets] {
		return false
	}
	t.SetCounter(counterHiddenSecrets, digest)
	return true
}

// hideAgain has the groups and the index made anew, after a change of what is hidden.
func hideAgain(t *tx, by Act) {
	t.SetCounter(counterIndexedHidings, t.NextID(counterHideChanges))
	if t.Counters[counterGrouped] > 0 {
		startReread(t, by)
	}
}

// quotesOfSecrets returns what newly hidden messages have left in the groups of their errors. Call it before they move.
func quotesOfSecrets(t *tx, parsed []*parsedMessage) (quotes []groupQuote) {
	hidden := slices.DeleteFunc(slices.Clone(parsed), func(r *parsedMessage) bool { return sensitive.HiddenAs(r.Stored) == "" })
	if len(hidden) == 0 {
		return nil
	}
	bySeq, seqs := indexBySeq(hidden)
	var seq int64
	var id, root string
	t.Each(`SELECT s.seq, g.id, g.root FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {groups} g ON g.id = b.group_id WHERE s.seq = ANY($1)`,
		sqlArgs{seqs}, sqlArgs{&seq, &id, &root}, func() {
			r := bySeq[seq]
			if oneOf(r.group.ID, id, root) {
				return
			}
			failure := triage.Failure(r.Stored)
			words := masked.Entirely(r.Stored).Quoted(failure)
			unhidden := parsedMessage{reading: fingerprint.Read(failure)}
			for _, own := range unhidden.countedGroups(id) {
				quotes = append(quotes, groupQuote{group: id, root: root, own: own, words: words, erased: true})
			}
		})
	return quotes
}
