package failures

import (
	"context"
	"slices"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/database/failuredb"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/message/fields"
	"github.com/holdfast-mq/holdfast/internal/message/redact"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/searchindex"
	"github.com/holdfast-mq/holdfast/triage"
)

const (
	// Searched is how many bytes of a body a search sees.
	Searched = 256 << 10

	// idPrefixLength is how many characters of an id are enough to find it.
	idPrefixLength = 8

	// minBinaryWordLength is the shortest word in a text that is not UTF-8. Shorter ones occur by chance.
	minBinaryWordLength = 4
)

// truncatedBodyTerm is the term of the messages whose bodies are searched only in part.
var truncatedBodyTerm = searchindex.Field("body", "too long")

// unreadableBodyTerm is the term of the messages whose bodies could not be decoded.
var unreadableBodyTerm = searchindex.Field("body", "unreadable")

// searchableTexts returns everything of a message that a search sees. r is [parsedMessage.asShown].
func (r *parsedMessage) searchableTexts(body []byte) []string {
	searched := broker.CutText(string(body[:min(len(body), Searched+utf8.UTFMax)]), Searched)
	const usualTexts = 24
	texts := append(make([]string, 0, usualTexts), searched, r.errorText)
	texts = append(texts, searchedFields(&r.entry)...)
	if start := idPrefix(r.id()); len(searchindex.Phrase(start)) == 1 { // "order-20" would add the word 20
		texts = append(texts, start)
	}
	for name, v := range dlqformat.DecodedHeaders(r.Message.Headers, nil) { // body has those of an envelope, masked
		if r.Capture != nil && broker.CaptureField(name) {
			continue
		}
		if text := triage.Text(v); text != redact.Mask {
			texts = append(texts, text)
		}
	}
	return filter.WithLiterals(texts)
}

// idPrefix only cuts long ids. The start of ORD-10023 is the whole id of another message.
func idPrefix(id string) string {
	if len(id) < 2*idPrefixLength {
		return id
	}
	return broker.CutText(id, idPrefixLength)
}

func (r *parsedMessage) ids() []string {
	return []string{r.libraryID, r.entry.ID, r.entry.MessageID, idPrefix(r.libraryID), idPrefix(r.entry.ID), idPrefix(r.entry.MessageID)}
}

// indexedFields are the fields of a [Filter] that the search index answers. Bins answer the others.
var indexedFields = func() map[string]func(*parsedMessage) []string {
	all := map[string]func(*parsedMessage) []string{"id": (*parsedMessage).ids}
	for name, read := range fields.Readers[triage.Entry](fields.Filter) {
		all[name] = func(r *parsedMessage) []string { return read(&r.entry) }
	}
	return all
}()

var searchedFields = fields.Searched[triage.Entry]()

func (r *parsedMessage) index(lists *searchindex.Postings, rules redact.Rules) {
	shown := r.mask(rules)
	body := shown.Body()
	for _, text := range r.asShown(shown).searchableTexts(body.Text) {
		binary := !utf8.ValidString(text) && !mostlyText(text)
		for term, length := range searchindex.Tokenize(text) {
			if !binary || length >= minBinaryWordLength {
				lists.Add(term, r.seq)
			}
		}
	}
	for name, values := range indexedFields {
		for _, value := range values(r) {
			if value != "" {
				lists.Add(searchindex.Field(name, value), r.seq)
			}
		}
	}
	if term, ok := r.identityTerm(); ok {
		lists.Add(term, r.seq)
	}
	if body.Problem != nil {
		lists.Add(unreadableBodyTerm, r.seq)
	}
	if len(body.Text) > Searched {
		lists.Add(truncatedBodyTerm, r.seq)
	}
}

// mostlyText tells Latin-1 and protocol buffers from what is compressed or encrypted, where
// every second byte is not ASCII.
func mostlyText(text string) bool {
	high := 0
	for i := range len(text) {
		high += int(text[i] >> 7)
	}
	return high < len(text)/3
}

// indexSegment is the index of the messages from first to last. It is written once, in order, which costs a fraction
// of a GIN index. Small segments are merged, so that a search reads few.
type indexSegment struct {
	id, first, last int64
	messages        int64 // when it was written
	size            int64
}

const (
	segmentsPerMerge = 8
	maxSegmentBytes  = 24 << 20
)

func loadSegments(t *tx) (all []indexSegment) {
	var r indexSegment
	t.Each(`SELECT id, first_seq, last_seq, messages, size FROM {runs} ORDER BY first_seq`, nil,
		sqlArgs{&r.id, &r.first, &r.last, &r.messages, &r.size}, func() { all = append(all, r) })
	return all
}

// saveSegment replaces the index of some messages. A segment that begins before them must end before them.
func saveSegment(t *tx, r indexSegment, pages []searchindex.Page) {
	for _, id := range failuredb.Delete[int64](t.Tx, "runs", "id", `first_seq >= $1 AND last_seq <= $2`, r.first, r.last) {
		t.Exec(`DELETE FROM {words} WHERE run = $1`, id)
	}
	t.Exec(`UPDATE {runs} SET first_seq = $2 WHERE first_seq >= $1 AND first_seq < $2`, r.first, r.last+1)
	if len(pages) == 0 {
		return
	}
	r.id = t.NextID("runs")
	rows := make([]sqlArgs, len(pages))
	for i, p := range pages {
		rows[i] = sqlArgs{r.id, int64(p.High), int64(p.Low), p.Lists}
		r.size += int64(len(p.Lists))
	}
	t.Exec(`INSERT INTO {runs} (id, first_seq, last_seq, messages, size) VALUES ($1, $2, $3, $4, $5)`, r.id, r.first, r.last, r.messages, r.size)
	t.Insert("words", []string{"run", "high", "low", "lists"}, rows)
}

// mergeSegments merges neighbours of a similar size, so that each word is rewritten only a few times.
func mergeSegments(ctx context.Context, db database) error {
	return rewriteSegments(ctx, db, func(t *tx) ([]indexSegment, func(int64) bool) {
		for segments := loadSegments(t); len(segments) >= segmentsPerMerge; segments = segments[1:] {
			var sum, largest int64
			for _, r := range segments[:segmentsPerMerge] {
				sum = sum + r.size
				largest = max(largest, r.size)
			}
			if sum <= maxSegmentBytes && largest <= sum/4 && !rereadWithin(t, segments[:segmentsPerMerge]) {
				return segments[:segmentsPerMerge], func(int64) bool { return false }
			}
		}
		return nil, nil
	})
}

// rereadWithin reports whether a reread would go on in the middle of the merged segments, which saveSegment does not
// allow.
func rereadWithin(t *tx, segments []indexSegment) bool {
	at := t.Counters[counterReread]
	return at < t.Counters[counterRereadTo] && segments[0].first <= at && at < segments[len(segments)-1].last
}

// compactSegment rewrites a segment without its removed messages, once they are half of it.
func compactSegment(ctx context.Context, db database, r indexSegment) error {
	return rewriteSegments(ctx, db, func(t *tx) ([]indexSegment, func(int64) bool) {
		if queryValue[int64](t, `SELECT count(*) FROM {states} WHERE seq BETWEEN $1 AND $2`, r.first, r.last) > r.messages/2 {
			return nil, nil
		}
		left := queryColumn[int64](t, `SELECT seq FROM {states} WHERE seq BETWEEN $1 AND $2 ORDER BY seq`, r.first, r.last)
		r.messages = int64(len(left))
		return []indexSegment{r}, func(seq int64) bool { return !containsSorted(left, seq) }
	})
}

func containsSorted(sorted []int64, seq int64) bool {
	_, there := slices.BinarySearch(sorted, seq)
	return there
}

// rewriteSegments replaces the chosen segments by one. It only holds the lock to write the result.
func rewriteSegments(ctx context.Context, db database, choose func(*tx) (segments []indexSegment, gone func(int64) bool)) error {
	var segments []indexSegment
	var gone func(int64) bool
	var contents []searchindex.Segment
	var messages int64
	err := db.read(ctx, "reading the search index", func(t *tx) error {
		segments, gone = choose(t)
		for _, r := range segments {
			all := make([]byte, 0, r.size)
			var page []byte
			t.Each(`SELECT lists FROM {words} WHERE run = $1 ORDER BY high`, sqlArgs{r.id}, sqlArgs{&page}, func() { all = append(all, page...) })
			contents = append(contents, searchindex.Segment{Lists: all, First: r.first})
			messages = messages + r.messages
		}
		return nil
	})
	if err != nil || len(segments) == 0 {
		return err
	}
	merged, pages := indexSegment{first: segments[0].first, last: segments[len(segments)-1].last, messages: messages}, searchindex.Merge(contents, gone)
	return db.write(ctx, "writing the search index", func(t *tx) error {
		now := slices.DeleteFunc(loadSegments(t), func(r indexSegment) bool { return r.last < merged.first || r.first > merged.last })
		if slices.EqualFunc(now, segments, func(a, b indexSegment) bool { return a.id == b.id && a.first == b.first }) && !rereadWithin(t, segments) {
			saveSegment(t, merged, pages)
		}
		return nil
	})
}

// termPageSQL is the page of segment r that may have the term $1.
const termPageSQL = `(SELECT CASE WHEN low <= $1 THEN lists END FROM {words} WHERE run = r.id AND high >= $1 ORDER BY high LIMIT 1)`

// lookUpTerms returns the messages below a number that have all terms, highest first. It reads that many segments, and
// returns where they begin, or 0 if there are no others. Name the rarest term first.
func lookUpTerms(t *tx, terms []searchindex.Term, below int64, segments int) (found []int64, from int64) {
	var id int64
	var page searchindex.Segment
	var hit []int64
	t.Each(`SELECT id, first_seq, `+termPageSQL+` FROM {runs} r WHERE first_seq < $2 ORDER BY first_seq DESC LIMIT $3`,
		sqlArgs{int64(terms[0]), below, segments}, sqlArgs{&id, &page.First, &page.Lists}, func() {
			segments--
			if segments == 0 {
				from = page.First
			}
			if seqs := page.Find(terms[0], below); len(seqs) > 0 {
				slices.Reverse(seqs)
				found = append(found, seqs...)
				hit = append(hit, id)
			}
		})
	for _, term := range terms[1:] {
		if len(found) == 0 {
			break
		}
		var also []int64
		t.Each(`SELECT first_seq, `+termPageSQL+` FROM {runs} r WHERE id = ANY($2) ORDER BY first_seq`, sqlArgs{int64(term), hit},
			sqlArgs{&page.First, &page.Lists}, func() {
				page.First = max(page.First, found[len(found)-1])
				also = append(also, page.Find(term, found[0]+1)...)
			})
		found = slices.DeleteFunc(found, func(seq int64) bool { return !containsSorted(also, seq) })
	}
	return found, from
}
