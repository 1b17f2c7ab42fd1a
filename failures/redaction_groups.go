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

// maskedTitle is a title without the hidden values of the message that it came from, which may be removed long before
// its group. The title itself stays, since ids and patterns depend on it.
type maskedTitle struct {
	Of, Text    string
	HideChanges int64
}

func (g *groupRecord) shownTitle() string {
	if g.Shown.Of == g.Title {
		return g.Shown.Text
	}
	return g.Title
}

// maskGroups takes the hidden values of messages out of the records of their groups. It follows their grouping.
func maskGroups(t *tx, parsed []*parsedMessage, reread bool) {
	if !reread {
		parsed = slices.DeleteFunc(slices.Clone(parsed), func(r *parsedMessage) bool { return !r.masked.hasHidden })
	}
	if len(parsed) == 0 {
		return
	}
	rules := loadPolicy(t).Hide.rules()
	ids := quotingGroups(t, parsed)
	groups := groupsByID(t, slices.Compact(slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Values(ids))...)))))
	before := map[string]string{}
	for id, g := range groups {
		before[id] = t.EncodeRecord(g)
	}
	for _, r := range parsed {
		for _, id := range ids[r.seq] {
			if g := groups[id]; g != nil {
				g.maskTitle(r, rules, t.Counters[counterHideChanges], reread)
				g.maskBlanks(r, reread)
			}
		}
	}
	for id, g := range groups {
		if t.EncodeRecord(g) != before[id] {
			g.save(t)
		}
	}
}

// quotingGroups returns for each message its group, the pattern that joins that, and the group from before a split.
func quotingGroups(t *tx, parsed []*parsedMessage) map[int64][]string {
	bySeq, seqs := indexBySeq(parsed)
	ids := map[int64][]string{}
	var seq int64
	var id, root string
	t.Each(`SELECT s.seq, g.id, g.root FROM {states} s JOIN {bins} b ON b.id = s.bin JOIN {groups} g ON g.id = b.group_id WHERE s.seq = ANY($1)`,
		sqlArgs{seqs}, sqlArgs{&seq, &id, &root}, func() {
			r := bySeq[seq]
			own := []string{id, root, r.group.ID}
			if id != r.group.ID && len(r.masked.quoted) > 0 {
				for _, counted := range r.countedGroups(id) {
					own = append(own, counted.ID)
				}
			}
			ids[seq] = slices.Compact(own)
		})
	return ids
}

// maskTitle goes by the first message whose error has hidden values, since the values of all would wear the title away.
// A pattern or a part has no message of its own, and loses what any of its members quotes.
func (g *groupRecord) maskTitle(r *parsedMessage, rules redact.Rules, hideChanges int64, reread bool) {
	mask := func(title string) {
		labels, text := (&Group{PartBy: g.PartBy}).cutPartLabels(title)
		g.Shown.Of = g.Title
		g.Shown.Text = labels + masked.Of(rules, r.Stored).Mask(text)
	}
	ownTitle := sanitize(r.group.Title, maxLine)
	switch {
	case g.ID != r.group.ID || g.Mixed:
		if len(r.masked.quoted) > 0 && r.masked.quoted.Mask(g.shownTitle()) != g.shownTitle() {
			mask(g.shownTitle())
		}
	case g.Shown.Of == g.Title && g.Shown.HideChanges == hideChanges:
	case len(r.masked.quoted) > 0:
		mask(ownTitle) // the message that gave the title may be gone
		g.Shown.HideChanges = hideChanges
	case reread && ownTitle == g.Title:
		g.Shown = maskedTitle{}
	}
}

// maskBlanks counts the hidden values behind each # as one. In a reread it masks the others of that #, too: they may
// be from messages that are gone.
func (g *groupRecord) maskBlanks(r *parsedMessage, reread bool) {
	if len(r.masked.quoted) == 0 {
		return
	}
	isHidden := func(value string) bool { return value != redact.Mask && r.masked.quoted.Mask(value) != value }
	for i, b := range g.Blanks {
		values := slices.Collect(maps.Keys(b.Values))
		hidden := slices.DeleteFunc(slices.Clone(values), func(value string) bool { return !isHidden(value) })
		if g.ID == r.group.ID && i < len(r.group.Values) && isHidden(r.group.Values[i].Text) {
			hidden = append(hidden, sanitize(r.group.Values[i].Text, maxName)) // it may be cut within a word
		}
		if reread && len(hidden) > 0 {
			hidden = values
		}
		b.mask(hidden)
	}
}

func (b Blank) mask(values []string) {
	for _, value := range values {
		if n := b.Values[value]; n > 0 {
			delete(b.Values, value)
			b.Values[redact.Mask] += n
		}
	}
}

// maskUnread stands in for [maskGroups] until a reread has finished. Any value behind a # may be a hidden one.
func (g *Group) maskUnread(t *tx, hide Hiding) {
	hasHidden := hide.hasRules()
	oldest := queryColumn[int64](t, `SELECT (SELECT seq FROM {states} s WHERE s.bin = t.bin AND s.state = t.state ORDER BY -seq DESC LIMIT 1) AS oldest
		FROM {groups} g JOIN {bins} b ON b.group_id = g.id JOIN {tallies} t ON t.bin = b.id
		WHERE g.root = $1 AND t.state = ANY($2) AND t.n > 0 ORDER BY g.id <> $3, oldest LIMIT 1`, g.ID, stateNames(States()), g.titleOf)
	sample := loadMessages(t, oldest)
	for _, r := range parseMessages(sample) {
		r.mask(hide.rules())
		if len(r.masked.quoted) == 0 && !sensitive.IsHidden(r.Stored) {
			continue
		}
		hasHidden = true
		if r.group.ID == g.titleOf {
			g.Title = sanitize(r.group.Title, maxLine)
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

// maskCredentials is for the groups of an older release, whose titles and values still have them.
func (g *Group) maskCredentials() {
	var places []int
	for at := range len(g.Title) {
		if g.Title[at] == '#' {
			places = append(places, at)
		}
	}
	for i, b := range g.Blanks[:min(len(g.Blanks), len(places))] {
		b.mask(slices.DeleteFunc(slices.Collect(maps.Keys(b.Values)), func(value string) bool {
			return !isCredential(g.Title, fingerprint.Value{At: places[i], Text: value})
		}))
	}
	g.Title = textfmt.WithoutCredentials(g.Title)
	g.Headline = textfmt.WithoutCredentials(g.Headline)
}

// isCredential reports whether a value has one, or is one at its place in a title.
func isCredential(title string, v fingerprint.Value) bool {
	found := textfmt.FindCredentials(title[:v.At] + v.Text + title[v.At+1:])
	return v.Text != redact.Mask && slices.ContainsFunc(found, func(s textfmt.Span) bool { return s.Start < v.At+len(v.Text) && s.End > v.At })
}
