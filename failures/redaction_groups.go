package failures

import (
	"maps"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
)

// A group quotes its messages' errors. Its title may be "no account #", and for each # a [Blank] counts the values that
// have stood there. Both may have values that the policy hides. [maskGroups] masks the stored group whenever messages
// are grouped. A group is masked again on its way to a reader.

// maskedTitle is a group's title without hidden values. It is stored, because the message that shows which words are
// hidden may be removed long before its group. The title itself must stay, since ids and patterns depend on it.
type maskedTitle struct {
	Of          string // the title that was masked
	Text        string // its masked form, which is void once the group has another title
	HideChanges int64  // the version of the rules (counterHideChanges) when it was masked by the group's own error
}

// shownTitle returns the masked title, or the title itself if it has no masked form.
func (g *groupRecord) shownTitle() string {
	if g.Shown.Of == g.Title {
		return g.Shown.Text
	}
	return g.Title
}

// maskGroups takes the hidden values of messages out of the records of their groups. Call it after masking and grouping
// them. reread is true if stored messages are parsed again (see ingest_reread.go). Those without hidden values then
// count too, because a rule may have been dropped.
func maskGroups(t *tx, parsed []*parsedMessage, reread bool) {
	if !reread {
		parsed = slices.DeleteFunc(slices.Clone(parsed), func(m *parsedMessage) bool { return !m.masked.hasHidden })
	}
	if len(parsed) == 0 {
		return
	}
	rules := loadPolicy(t).Hide.rules()
	groupsOfMessage := quotingGroups(t, parsed)
	ids := slices.Concat(slices.Collect(maps.Values(groupsOfMessage))...)
	slices.Sort(ids)
	groups := groupsByID(t, slices.Compact(ids))
	before := map[string]string{} // the JSON of each group, so that only changed ones are saved
	for id, g := range groups {
		before[id] = t.EncodeRecord(g)
	}
	for _, m := range parsed {
		for _, id := range groupsOfMessage[m.seq] {
			if g := groups[id]; g != nil {
				g.maskTitle(m, rules, t.Counters[counterHideChanges], reread)
				g.maskBlanks(m, reread)
			}
		}
	}
	for id, g := range groups {
		if t.EncodeRecord(g) != before[id] {
			g.save(t)
		}
	}
}

// quotingGroups returns, by number, the groups that may quote each message: the one that has it, the one to which that
// was joined, and those of its error from before a split or a change of the rules.
func quotingGroups(t *tx, parsed []*parsedMessage) map[int64][]string {
	bySeq, seqs := indexBySeq(parsed)
	ids := map[int64][]string{}
	var seq int64
	var id, root string
	t.Each(`SELECT s.seq, g.id, g.root FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {groups} g ON g.id = b.group_id WHERE s.seq = ANY($1)`,
		sqlArgs{seqs}, sqlArgs{&seq, &id, &root}, func() {
			m := bySeq[seq]
			quoting := []string{id, root, m.group.ID}
			if id != m.group.ID && len(m.masked.quoted) > 0 { // it is stored in another group than its error gives now
				for _, counted := range m.countedGroups(id) {
					quoting = append(quoting, counted.ID)
				}
			}
			ids[seq] = slices.Compact(quoting)
		})
	return ids
}

// maskTitle updates g.Shown by one message. An ordinary group's title is masked only by the first message whose error
// has hidden values. Masking the values of all its messages could leave nothing of the title. Any other group, such as
// a pattern or a part of a split, loses the hidden words of each message.
func (g *groupRecord) maskTitle(m *parsedMessage, rules redact.Rules, hideChanges int64, reread bool) {
	mask := func(title string) {
		// The title of a part of a split begins with labels, which are not masked.
		labels, text := (&Group{PartBy: g.PartBy}).cutPartLabels(title)
		g.Shown.Of = g.Title
		g.Shown.Text = labels + masked.Of(rules, m.Stored).Mask(text)
	}
	ownTitle := sanitize(m.group.Title, maxLine)
	switch {
	case g.ID != m.group.ID || g.Mixed: // the title is not that of this message's error
		showsHiddenWord := len(m.masked.quoted) > 0 && m.masked.quoted.Mask(g.shownTitle()) != g.shownTitle()
		if showsHiddenWord {
			mask(g.shownTitle())
		}
	case g.Shown.Of == g.Title && g.Shown.HideChanges == hideChanges: // it is already masked by the present rules
	case len(m.masked.quoted) > 0:
		mask(ownTitle) // g.Title may have hidden words of another message, which may be gone
		g.Shown.HideChanges = hideChanges
	case reread && ownTitle == g.Title: // nothing in the title is hidden any more
		g.Shown = maskedTitle{}
	}
}

// maskBlanks replaces the hidden values behind each # by one mask, and adds up their counts. In a reread it also masks
// the other values of such a #, because they may come from messages that are gone.
func (g *groupRecord) maskBlanks(m *parsedMessage, reread bool) {
	if len(m.masked.quoted) == 0 {
		return
	}
	isHidden := func(value string) bool { return value != redact.Mask && m.masked.quoted.Mask(value) != value }
	for i, b := range g.Blanks {
		values := slices.Collect(maps.Keys(b.Values))
		hidden := slices.DeleteFunc(slices.Clone(values), func(value string) bool { return !isHidden(value) })
		if g.ID == m.group.ID && i < len(m.group.Values) && isHidden(m.group.Values[i].Text) {
			hidden = append(hidden, sanitize(m.group.Values[i].Text, maxName)) // the stored form may be cut within a word
		}
		if reread && len(hidden) > 0 {
			hidden = values
		}
		b.mask(hidden)
	}
}

// mask moves the counts of these values to [redact.Mask].
func (b Blank) mask(values []string) {
	for _, value := range values {
		if n := b.Values[value]; n > 0 {
			delete(b.Values, value)
			b.Values[redact.Mask] += n
		}
	}
}

// maskUntilReread masks a group for a reader while its stored record may be older than the rules for hiding. Any value
// behind a # may be a hidden one by now. So it masks them all, if there are rules or the group's oldest message has
// something to hide.
func (g *Group) maskUntilReread(t *tx, hide Hiding) {
	hasHidden := hide.hasRules()
	// Take the oldest message as a sample. If several groups were joined, prefer titleGroupID, the one that gave the
	// title.
	oldest := queryColumn[int64](t, `SELECT (SELECT seq FROM {states} s WHERE s.bin = t.bin AND s.state = t.state ORDER BY -seq DESC LIMIT 1) AS oldest
		FROM {groups} g JOIN {bins} b ON b.group_id = g.id JOIN {tallies} t ON t.bin = b.id
		WHERE g.root = $1 AND t.state = ANY($2) AND t.n > 0 ORDER BY g.id <> $3, oldest LIMIT 1`, g.ID, stateNames(States()), g.titleGroupID)
	sample := loadMessages(t, oldest)
	for _, m := range parseMessages(sample) {
		m.mask(hide.rules())
		if len(m.masked.quoted) == 0 && !sensitive.IsHidden(m.Stored) {
			continue
		}
		hasHidden = true
		if m.group.ID == g.titleGroupID { // use this message's title, whose hidden words are known
			g.Title = sanitize(m.group.Title, maxLine)
		}
	}
	if hasHidden {
		for _, b := range g.Blanks {
			b.mask(slices.Collect(maps.Keys(b.Values)))
		}
		g.Headline = g.headline()
		g.maskTitle(hide.rules(), sample)
	}
}

// maskCredentials masks credentials in the title and the blanks. An older release has stored them unmasked.
func (g *Group) maskCredentials() {
	var offsets []int // of each # in the title
	for at := range len(g.Title) {
		if g.Title[at] == '#' {
			offsets = append(offsets, at)
		}
	}
	// The ith blank belongs to the ith #.
	for i, b := range g.Blanks[:min(len(g.Blanks), len(offsets))] {
		b.mask(slices.DeleteFunc(slices.Collect(maps.Keys(b.Values)), func(value string) bool {
			return !isCredential(g.Title, fingerprint.Value{At: offsets[i], Text: value})
		}))
	}
	g.Title = textfmt.WithoutCredentials(g.Title)
	g.Headline = textfmt.WithoutCredentials(g.Headline)
}

// isCredential reports whether a value overlaps a credential, once it is put back into the title. The text around it
// may decide that, as in password=#.
func isCredential(title string, v fingerprint.Value) bool {
	found := textfmt.FindCredentials(title[:v.At] + v.Text + title[v.At+1:])
	overlapsValue := func(s textfmt.Span) bool { return s.Start < v.At+len(v.Text) && s.End > v.At }
	return v.Text != redact.Mask && slices.ContainsFunc(found, overlapsValue)
}
