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

// groupQuote is what groups may quote of a message. It is read before the message is deleted, and removed afterwards.
type groupQuote struct {
	group, root string
	own         fingerprint.Group // not group after a split
	words       redact.Words
	erased      bool
}

// readQuotes finds the hidden words in the errors of messages. Of an erased message, every value in the body counts.
func readQuotes(t *tx, seqs []int64, erased bool) (quotes []groupQuote) {
	rules, bySeq := loadPolicy(t).Hide.rules(), map[int64]groupQuote{}
	var seq int64
	var id, root string
	t.Each(`SELECT s.seq, g.id, g.root FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {groups} g ON g.id = b.group_id WHERE s.seq = ANY($1)`,
		sqlArgs{seqs}, sqlArgs{&seq, &id, &root}, func() { bySeq[seq] = groupQuote{group: id, root: root, erased: erased} })
	for one := range slices.Chunk(seqs, 1) { // each may be large
		for _, r := range parseMessages(loadMessages(t, one)) {
			q, text := bySeq[r.seq], strings.ToLower(r.errorText)
			q.words = masked.Of(rules, r.Stored).Quoted(r.errorText)
			if erased {
				addValueWords(rules, q.words, content.Decode(r.Message))
			}
			maps.DeleteFunc(q.words, func(word string, _ bool) bool { return !strings.Contains(text, word) })
			for _, own := range r.countedGroups(q.group) {
				q.own = own
				quotes = append(quotes, q)
			}
		}
	}
	return quotes
}

func addValueWords(rules redact.Rules, to redact.Words, body content.Body) {
	tree, _ := body.Tree()
	if tree == nil {
		rules.AddWords(to, string(body.Text))
	}
	for _, text := range tree.Texts() {
		rules.AddWords(to, text)
	}
}

// forgetQuotes masks the stored titles of groups that have lost their last message, because [maskTitles] needs one.
// It also takes erased messages out of the counts of values.
func forgetQuotes(t *tx, quotes []groupQuote) {
	var ids []string
	for _, q := range quotes {
		ids = append(ids, q.group, q.root, q.own.ID)
	}
	groups, inUse := groupsByID(t, ids), map[string]bool{}
	var id, root string
	t.Each(`SELECT DISTINCT g.id, g.root FROM {tallies} t JOIN {bins} b ON b.id = t.bin JOIN {groups} g ON g.id = b.group_id
		WHERE (g.id = ANY($1) OR g.root = ANY($1)) AND t.state = ANY($2) AND t.n > 0`, sqlArgs{ids, stateNames(States())}, sqlArgs{&id, &root}, func() {
		inUse[id] = true
		if groups[root] != nil && groups[root].Mixed { // a pattern describes its members
			inUse[root] = true
		}
	})
	for _, q := range quotes {
		if g := groups[q.own.ID]; g != nil && q.erased {
			g.uncountValues(q.own.Values)
		}
		for _, id := range []string{q.group, q.root, q.own.ID} {
			if g := groups[id]; g != nil && !inUse[id] && !inUse[q.group] {
				g.mask(q.words)
			}
		}
	}
	for _, g := range groups {
		g.save(t)
	}
}

func (g *groupRecord) uncountValues(values []fingerprint.Value) {
	for i, v := range values[:min(len(values), len(g.Blanks))] {
		counts, text := g.Blanks[i].Values, sanitize(v.Text, maxName)
		if counts[text] > 1 {
			counts[text]--
		} else {
			delete(counts, text)
		}
	}
}

func (g *groupRecord) mask(words redact.Words) {
	labels, text := (&Group{PartBy: g.PartBy}).cutPartLabels(g.shownTitle())
	title := labels + words.Mask(text)
	g.Masked = g.Masked || title != g.Title
	g.Title = title
	g.WholeTitle = words.Mask(g.WholeTitle)
	g.Shown = maskedTitle{}
	for _, b := range g.Blanks {
		maps.DeleteFunc(b.Values, func(value string, _ int64) bool { return words.Mask(value) != value })
	}
}
