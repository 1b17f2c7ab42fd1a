package failures

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
	"github.com/holdfast-mq/holdfast/internal/operations/masked"
	"github.com/holdfast-mq/holdfast/internal/operations/patch"
	"github.com/holdfast-mq/holdfast/triage"
)

// The policy may hide fields and headers ([Hiding]). Errors often quote a message, so its hidden values must be masked
// there too. Lists show stored copies of errors, which were masked when they were written. Those that are older than a
// rule are masked again when they are read. The same goes for groups, and for the errors that plans have recorded.

// Hiding lists the sensitive values to redact. No search finds them, and the console does not show them. The store
// keeps them, and a replay sends them. Headers with credentials, such as Authorization, are always hidden. Case does
// not matter.
type Hiding struct {
	Headers []string `json:"headers,omitempty"`
	// Fields are paths in decoded bodies, such as card or customer.email. They match at any depth, and in all items of
	// a list. With Fields, a body is hidden entirely if it cannot be decoded, or is plain text with one of the names.
	Fields []string `json:"fields,omitempty"`
}

func (h Hiding) rules() redact.Rules { return redact.New(h.Headers, h.Fields) }

func (h Hiding) hasRules() bool { return len(h.Headers)+len(h.Fields) > 0 }

func (h Hiding) equal(other Hiding) bool {
	return slices.Equal(h.Headers, other.Headers) && slices.Equal(h.Fields, other.Fields)
}

// Apply returns a copy of m without its hidden values, and the names of the fields and headers that had them. The
// values are also masked in its errors. If the body had some, the copy has the decoded body.
func (h Hiding) Apply(m *broker.Stored) (shown *broker.Stored, hidden []string) {
	view := masked.ByRules(h.rules(), m)
	return view.Stored(), view.Hidden()
}

// Same reports whether two messages have the same hidden values.
func (h Hiding) Same(a, b *broker.Message) bool {
	rules := h.rules()
	hiddenHeaders := func(m *broker.Message) map[string]string {
		texts := map[string]string{}
		for name, value := range m.Headers {
			if text := triage.Text(value); rules.Header(name, value, text) {
				texts[name] = text
			}
		}
		return texts
	}
	_, _, bodyValuesOfA := rules.Message(a)
	_, _, bodyValuesOfB := rules.Message(b)
	return slices.Equal(bodyValuesOfA, bodyValuesOfB) && maps.Equal(hiddenHeaders(a), hiddenHeaders(b))
}

// maskedError is what grouping needs of a [masked.Message]. A batch keeps this instead of the whole message, whose
// decoded body may be large.
type maskedError struct {
	line      string       // the line of the error that names the cause, masked
	quoted    redact.Words // the hidden words that the error has
	hasHidden bool         // the message has hidden values, quoted or not
}

// mask returns the message as searches see it, without its hidden values. It also sets m.masked.
func (m *parsedMessage) mask(rules redact.Rules) *masked.Message {
	shown := masked.ByRules(rules, m.Stored)
	masker := shown.ErrorMasker()
	m.masked = maskedError{line: sanitize(masker.Mask(m.reading.Line()), maxLine), quoted: masker.Quoted(m.errorText)}
	m.masked.hasHidden = !shown.Empty() || len(m.masked.quoted) > 0
	return shown
}

// asShown returns the message with its details and errors masked. shown is its masked form. If that hides something,
// the details are read again from it, because any of them may come from a hidden header.
func (m *parsedMessage) asShown(shown *masked.Message) *parsedMessage {
	if len(shown.Hidden()) == 0 {
		return m
	}
	result := *m
	result.Stored = shown.Stored()
	result.Message.Body = m.Message.Body // a library that wraps its failures is recognised by the original body
	result.entry = triage.NewEntry(result.Stored, triage.Detail{NoGroup: true})
	maskedEntry := shown.Entry(m.entry)
	result.entry.Error = maskedEntry.Error
	result.entry.Cause = maskedEntry.Cause
	result.entry.FirstError = maskedEntry.FirstError
	result.errorText = shown.Mask(m.errorText)
	if m.libraryID != "" {
		result.libraryID = triage.LibraryID(result.Stored)
	}
	return &result
}

// summaries is [messageSearch.storedSummaries] with the errors masked. While the stored errors may be older than the
// rules for hiding, it masks them anew from the messages.
func (s *messageSearch) summaries(t *tx, seqs []int64) []Summary {
	all := s.storedSummaries(t, seqs)
	for i := range all {
		all[i].Error = textfmt.WithoutCredentials(all[i].Error) // an older release has left them in
	}
	if len(all) == 0 || !t.rereading() { // the stored errors follow the present rules
		return all
	}
	rules := loadPolicy(t).Hide.rules()
	lines := map[int64]string{}
	for m := range eachMessage(t, seqs) {
		if shown := masked.Of(rules, m.Stored); !shown.Empty() {
			lines[m.seq] = sanitize(shown.Line(failureToGroup(m.Stored)), maxLine)
		}
	}
	for i := range all {
		if line, found := lines[all[i].Number]; found {
			all[i].Error = line
		}
	}
	return all
}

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
// them. reread is true if stored messages are parsed again (see ingest_parse.go). Those without hidden values then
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

// A plan records the error with which a replayed copy has failed, in the note of its [Item]. That error may quote
// values that the policy hides ([Hiding]). This section masks them.

// maskItems masks the notes of a plan's items for display.
func maskItems(t *tx, items []Item) {
	byPlan := map[int64]map[int64]string{}
	for i, item := range items {
		items[i].Note = textfmt.WithoutCredentials(item.Note) // an older release has left them in
		// With another mark, the note explains that mark.
		noteIsError := oneOf(item.Mark, "", Repeated) && !oneOf(item.Note, "", sentBeforeNote)
		if noteIsError && t.mayHaveUnmaskedNotes(item.Plan) {
			if byPlan[item.Plan] == nil {
				byPlan[item.Plan] = map[int64]string{}
			}
			byPlan[item.Plan][item.Number] = item.Note
		}
	}
	for plan, notes := range byPlan {
		maskNotes(t, plan, notes)
	}
	for i, item := range items {
		if note, found := byPlan[item.Plan][item.Number]; found {
			items[i].Note = note
		}
	}
}

// maskNotes masks the errors with which the copies of a plan have failed, in place. notes has them by the message's
// number. An error quotes the copy that was sent, so it may also have hidden values of the plan's edit, or of the
// original from which the plan has started.
func maskNotes(t *tx, plan int64, notes map[int64]string) {
	if len(notes) == 0 {
		return
	}
	hide := loadPolicy(t).Hide
	var edits []*broker.Message
	var encodedHeaders, body []byte
	t.Each(`SELECT envelope, body FROM {edits} WHERE plan_id = $1`, sqlArgs{plan}, sqlArgs{&encodedHeaders, &body}, func() {
		edits = append(edits, decodeEnvelope(encodedHeaders, body).Message)
	})
	var changes patch.Patch
	originals := map[int64]*storedMessage{}
	if p, err := findPlan(t, plan); err == nil {
		changes = p.parsedChanges()
		originals = (&actionBuilder{planRecord: p}).loadOriginals(t, slices.Sorted(maps.Keys(notes)))
	}
	withoutMessage := maps.Clone(notes) // in the end, those whose messages were removed
	for m := range eachMessage(t, slices.Sorted(maps.Keys(notes))) {
		if original := originals[m.seq]; original != nil { // the error quotes what was sent
			m.Stored = original.Stored
		}
		for _, edit := range edits {
			edit.Formats = m.Message.Formats
		}
		versions := edits // the edited forms of the message: written out, or made by the plan's changes
		if changed, err := changes.Apply(m.Stored, redact.Rules{}); err == nil && len(changes) > 0 {
			versions = []*broker.Message{changed.Message}
		}
		notes[m.seq] = masked.Of(hide.rules(), m.Stored, versions...).Mask(notes[m.seq])
		delete(withoutMessage, m.seq)
	}
	if hide.hasRules() {
		for seq := range withoutMessage { // without the message, any word may be a hidden one
			notes[seq] = redact.Mask
		}
	}
}

// mayHaveUnmaskedNotes reports whether a plan may be older than the rules for hiding. The errors that it has recorded
// are then masked when they are read, because the audit log, which has some of them, cannot be rewritten.
func (t *tx) mayHaveUnmaskedNotes(plan int64) bool {
	return plan <= t.Counters[counterUnmaskedPlans]
}

// maskTrialError masks the error with which a copy has failed in a plan's trial, the first few messages that it sends.
// It finds the message by the item whose note has the same text.
func maskTrialError(t *tx, plan int64, text string) string {
	if text == "" || !t.mayHaveUnmaskedNotes(plan) {
		return textfmt.WithoutCredentials(text)
	}
	seq := queryValue[int64](t, `SELECT seq FROM {items} WHERE plan_id = $1 AND note = $2 LIMIT 1`, plan, text)
	notes := map[int64]string{seq: text}
	maskNotes(t, plan, notes)
	return notes[seq]
}

// stopReason matches the start of the reason with which a plan stops after a failed trial, in every release. An error
// follows.
var stopReason = regexp.MustCompile(`^\d+ of \d+ failed again[a-z ]*: `)

func maskStopReason(t *tx, plan int64, text string) string {
	start := stopReason.FindString(text)
	if start == "" {
		return text
	}
	return start + maskTrialError(t, plan, text[len(start):])
}
