package failures_test

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

func inBase64(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

func inToken(claims string) string {
	return "eyJhbGciOiJIUzI1NiJ9." + base64.RawURLEncoding.EncodeToString([]byte(claims)) + ".c2lnbmF0dXJl"
}

func inGzip(t testing.TB, text string) string {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err := w.Write([]byte(text))
	must(t, err)
	must(t, w.Close())
	return packed.String()
}

func inMember(text string) *broker.Message {
	return &broker.Message{Body: []byte(`{"file":` + strconv.Quote(text) + `}`)}
}

func inUserHeader(text string) *broker.Message {
	return &broker.Message{Body: []byte(`{}`), Headers: map[string]any{"user": text}}
}

// ingestNamed returns the names that an erasure gives to the messages.
func (s *testStore) ingestNamed(after int, messages ...*broker.Message) (names []string) {
	for i, m := range messages {
		s.ingestAndGroup(&broker.Stored{Queue: "orders.dlq", Message: m})
		names = append(names, strconv.Itoa(after+i+1))
	}
	return names
}

// messagesInBase64 has the value in texts that Base64 encodes whole, and in Base64 of which only a part is text.
func messagesInBase64(t testing.TB, value string) (whole, fragments []*broker.Message) {
	claims, table := `{"note":"???>>>~~~","to":"`+value+`"}`, "name,to\nAda,"+value+"\n"
	lines := regexp.MustCompile(`.{10}`).ReplaceAllString(inBase64(claims), "$0\r\n  ")
	escaped := strings.NewReplacer("+", `\u002B`, "/", `\/`).Replace(inBase64(claims))
	whole = []*broker.Message{
		inMember("data:text/csv;base64," + inBase64(table)),
		inMember("data:application/gzip;base64," + inBase64(inGzip(t, table))),
		inMember(inToken(claims)),
		inMember(inBase64("name;to\nJ\xfcrgen;" + strings.ReplaceAll(value, "é", "\xe9") + "\n")),
		inMember("attached: " + lines),
		inMember("see " + inBase64("token: "+inToken(claims))),
		inUserHeader(inBase64(claims)),
		inUserHeader("Basic " + inBase64(value+":secret")),
		{Body: []byte(`{"file":"data:,` + escaped + `"}`)},
		{Body: []byte("Subject: hello\r\n\r\n" + lines)},
	}
	fragments = []*broker.Message{inMember(inBase64("\x00\x01\x02" + value + "\x03"))}
	for _, prefix := range []string{"a", "k_", "id-", "user", "/files/YWJj"} {
		fragments = append(fragments, inMember(prefix+inBase64(value)))
	}
	return whole, fragments
}

func TestErase_finds_the_value_in_any_run_of_Base64(t *testing.T) {
	onBothDatabases(t, func(s *testStore) { checkErasureInBase64(s, finch) })
}

func TestErase_finds_a_name_with_an_accent_in_Base64(t *testing.T) {
	onBothDatabases(t, func(s *testStore) { checkErasureInBase64(s, "José Finch") })
}

func checkErasureInBase64(s *testStore, value string) {
	whole, fragments := messagesInBase64(s, value)
	s.ingestNamed(0, whole...)
	uncertain := s.ingestNamed(len(whole), append(fragments, inMember(inToken(`{"key":"user_`+value+`"}`)))...)
	ofOther, fragmentsOfOther := messagesInBase64(s, "e.wren@example.org")
	s.ingestNamed(0, append(ofOther, fragmentsOfOther...)...)

	request := failures.ErasureRequest{Value: strings.ToUpper(value)}
	e, err := s.Erase(s.ctx, request, "", anna)
	wantErrorIs(s, err, failures.ErrIncomplete)
	equal(s, value, []any{e.Messages, uncertainNames(e)}, []any{[]int64{1, 2, 3, 4, 5, 6, 7, 8, 9, 10}, uncertain})

	request.Also = uncertain
	_, err = s.Erase(s.ctx, request, "", anna)
	must(s, err)
	equal(s, "stored", len(s.storedBodies()), len(ofOther)+len(fragmentsOfOther))
}

func TestErase_takes_no_chance_bytes_for_a_short_value(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		picture := make([]byte, 30_000)
		_, err := rand.NewChaCha8([32]byte{}).Read(picture)
		must(s, err)
		copy(picture[9000:], "\x00 4242 \x00")
		s.ingestNamed(0, inMember("data:image/png;base64,"+inBase64(string(picture))), inMember(inToken(`{"sub":142420}`)),
			inMember(inToken(`{"sub":4242}`)), inUserHeader(inBase64("4242")))
		e, err := s.PreviewErase(s.ctx, failures.ErasureRequest{Value: "4242"})
		must(s, err)
		equal(s, "the preview", []any{len(e.Messages), uncertainNames(e)}, []any{0, []string{"3", "4"}})
	})
}

// messagesWithNested has a customer in each place other than body.customer.
func messagesWithNested(id string) []*broker.Message {
	document := `{"customer":{"id":` + id + `},"total":4242,"product":{"id":4242},"old_customer":{"id":4242}}`
	return []*broker.Message{
		inMember(inBase64(document)),
		inMember(inBase64("[" + document + "]")),
		inMember(document),
		inMember("refused: " + document),
		inMember(inToken(document)),
		inMember("<order><customer><id>" + id + "</id></customer></order>"),
		inUserHeader(inBase64(document)),
		{Body: []byte(inToken(document))},
		{Body: []byte(`{"orders":[` + document + `]}`)},
		{Body: []byte(`{"order.customer.id":` + id + `}`)},
		{Body: []byte(`{"customer":"{\"id\":` + id + `}"}`)},
		{Body: []byte(`{"Type":"Notification","TopicArn":"orders","Message":` + strconv.Quote(document) + `}`)},
	}
}

func TestErase_with_a_field_asks_about_the_same_path_further_in(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestBodies(`{"customer":{"id":4242}}`)
		uncertain := s.ingestNamed(1, messagesWithNested("4242")...)
		s.ingestNamed(0, messagesWithNested("7")...)
		request := failures.ErasureRequest{Field: "body.customer.id", Value: "4242"}
		e, err := s.Erase(s.ctx, request, "", anna)
		wantErrorIs(s, err, failures.ErrIncomplete)
		equal(s, "the result", []any{e.Messages, uncertainNames(e)}, []any{[]int64{1}, uncertain})
		equal(s, s.lastAuditDetail(), strings.Contains(s.lastAuditDetail(), "may be this customer's: the value is in a field"), true)

		request.Also, request.Keep = uncertain[1:], uncertain[:1]
		_, err = s.Erase(s.ctx, request, "", anna)
		must(s, err)
		equal(s, "stored", len(s.storedBodies()), len(uncertain)+1)
	})
}

func TestErase_with_a_field_asks_about_Base64_in_that_field(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		token := inToken(`{"to":"` + finch + `"}`)
		s.ingestNamed(0, inMember(token), inUserHeader(token), inMember(inToken(`{}`)), inUserHeader(inToken(`{}`)))
		for field, want := range map[string]string{"body.file": "1", "header.user": "2"} {
			e, err := s.PreviewErase(s.ctx, failures.ErasureRequest{Field: field, Value: finch})
			must(s, err)
			equal(s, field, []any{len(e.Messages), uncertainNames(e)}, []any{0, []string{want}})
		}
	})
}
