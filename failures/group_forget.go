package failures

import (
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
)

// A group outlives its messages, and it quotes their errors: in its title, and in the values that it counts for each #
// of the title. This section takes hidden or erased words out of those quotes when messages are deleted. Call
// [readQuotes] before deleting them, and [forgetQuotes] afterwards.

// groupQuote is what groups may quote of one message.
type groupQuote struct {
	group, root string            // the group that has the message, and the one under which that is listed
	countedIn   fingerprint.Group // the group that has counted its error's values; differs from group after a split
	words       redact.Words      // the words of its error that must not stay
	erased      bool              // the values of its error must also be taken out of the counts of countedIn
}

// readQuotes finds the hidden words in the errors of messages. If the messages are being erased, every word of their
// bodies counts as hidden.
func readQuotes(t *tx, seqs []int64, erased bool) (quotes []groupQuote) {
	rules := loadPolicy(t).Hide.rules()
	bySeq := map[int64]groupQuote{}
	var seq int64
	var id, root string
	t.Each(`SELECT s.seq, g.id, g.root FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {groups} g ON g.id = b.group_id WHERE s.seq = ANY($1)`,
		sqlArgs{seqs}, sqlArgs{&seq, &id, &root}, func() { bySeq[seq] = groupQuote{group: id, root: root, erased: erased} })
	for one := range slices.Chunk(seqs, 1) { // one at a time, because each may be large
		for _, m := range parseMessages(loadMessages(t, one)) {
			quote := bySeq[m.seq]
			lowerError := strings.ToLower(m.errorText)
			quote.words = masked.Of(rules, m.Stored).Quoted(m.errorText) // the hidden words that the error quotes
			if erased {
				addValueWords(rules, quote.words, content.Decode(m.Message))
			}
			maps.DeleteFunc(quote.words, func(word string, _ bool) bool { return !strings.Contains(lowerError, word) })
			for _, counted := range m.countedGroups(quote.group) {
				quote.countedIn = counted
				quotes = append(quotes, quote)
			}
		}
	}
	return quotes
}

// addValueWords adds the words of all values in a body, or of its text if it has no fields.
func addValueWords(rules redact.Rules, to redact.Words, body content.Body) {
	tree, _ := body.Tree() // nil if the body cannot be parsed
	if tree == nil {
		rules.AddWords(to, string(body.Text))
	}
	for _, text := range tree.Texts() {
		rules.AddWords(to, text)
	}
}

// forgetQuotes masks the stored titles of groups that have lost their last message. [maskTitles] can no longer mask
// those when they are shown, because it needs a message to know the hidden words. forgetQuotes also takes erased
// messages out of the counts of values.
func forgetQuotes(t *tx, quotes []groupQuote) {
	var ids []string
	for _, quote := range quotes {
		ids = append(ids, quote.group, quote.root, quote.countedIn.ID)
	}
	groups := groupsByID(t, ids)
	hasMessages := map[string]bool{}
	var id, root string
	t.Each(`SELECT DISTINCT g.id, g.root FROM {tallies} t JOIN {bins} b ON b.id = t.bin JOIN {groups} g ON g.id = b.group_id
		WHERE (g.id = ANY($1) OR g.root = ANY($1)) AND t.state = ANY($2) AND t.n > 0`, sqlArgs{ids, stateNames(States())}, sqlArgs{&id, &root}, func() {
		hasMessages[id] = true
		// A root such as a pattern (see [messageGrouper.joinSimilarTitles]) has its title from the groups that are
		// joined to it, so their messages count for it.
		if groups[root] != nil && groups[root].Mixed {
			hasMessages[root] = true
		}
	})
	for _, quote := range quotes {
		if g := groups[quote.countedIn.ID]; g != nil && quote.erased {
			g.uncountValues(quote.countedIn.Values)
		}
		for _, id := range []string{quote.group, quote.root, quote.countedIn.ID} {
			// Mask only if both this group and the one that had the message are empty now.
			if g := groups[id]; g != nil && !hasMessages[id] && !hasMessages[quote.group] {
				g.mask(quote.words)
			}
		}
	}
	for _, g := range groups {
		g.save(t)
	}
}

func (g *groupRecord) uncountValues(values []fingerprint.Value) {
	for i, v := range values[:min(len(values), len(g.Blanks))] {
		counts := g.Blanks[i].Values
		text := sanitize(v.Text, maxName)
		if counts[text] > 1 {
			counts[text]--
		} else {
			delete(counts, text)
		}
	}
}

// mask takes words out of the stored title for good, and drops the counted values that have one of them.
func (g *groupRecord) mask(words redact.Words) {
	// In a part of a split by a field, the title starts with labels that name the field's value. They stay.
	labels, text := (&Group{PartBy: g.PartBy}).cutPartLabels(g.shownTitle())
	title := labels + words.Mask(text)
	g.Masked = g.Masked || title != g.Title
	g.Title = title
	g.WholeTitle = words.Mask(g.WholeTitle)
	g.Shown = maskedTitle{} // Title is now based on the shown title, so no separate masked version is needed
	for _, b := range g.Blanks {
		maps.DeleteFunc(b.Values, func(value string, _ int64) bool { return words.Mask(value) != value })
	}
}
