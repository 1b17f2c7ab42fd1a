package failures_test

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

const finch = "d.finch@example.org"

func uncertainNames(e failures.Erasure) (names []string) {
	for _, m := range e.Uncertain {
		names = append(names, m.Name)
	}
	return names
}

func (s *testStore) lastAuditDetail() string {
	page, err := s.Audit(s.ctx, failures.AuditFilter{}, failures.Paging{Size: 1})
	must(s, err)
	return page.Items[0].Detail
}

func TestErase_is_incomplete_while_the_search_finds_the_value(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		others := []string{`{"to":"maud.d.finch@example.org"}`, `{"to":"ed.finch@example.org"}`}
		s.ingestBodies(others[0], others[1], `{"to":"`+finch+`"}`, `{"path":"/exports/`+finch+`.pdf"}`, `{"key":"user_`+finch+`"}`)
		s.ingestAndGroup(parked("orders", "cannot open user_"+finch, "{}"))
		request := failures.ErasureRequest{Value: finch}
		e, err := s.Erase(s.ctx, request, "", anna)
		wantErrorIs(s, err, failures.ErrIncomplete)
		equal(s, "the result", []any{e.Complete, e.Messages, uncertainNames(e)}, []any{false, []int64{3}, []string{"1", "4", "5", "6"}})
		equal(s, "what the search finds", s.find(finch), []int64{6, 5, 4, 1})
		equal(s, s.lastAuditDetail(), strings.HasPrefix(s.lastAuditDetail(), "INCOMPLETE: 4 stored messages may be"), true)

		preview, err := s.PreviewErase(s.ctx, request)
		must(s, err)
		group := s.message(6).Group
		request.Also = []string{"4", "5", "6"}
		_, err = s.Erase(s.ctx, request, preview.Hash, anna)
		wantErrorIs(s, err, failures.ErrIncomplete)
		g, err := s.Groups.Get(s.ctx, group)
		must(s, err)
		equal(s, fmt.Sprint(g), strings.Contains(fmt.Sprint(g), "finch"), false)

		request.Keep = []string{"1"}
		e, err = s.Erase(s.ctx, request, "", anna)
		must(s, err)
		equal(s, "the end", []any{e.Complete, s.storedBodies(), s.lastAuditDetail()}, []any{true, others, "confirmed as somebody else's: 1"})
	})
}

func TestErase_refuses_decisions_that_cannot_be_meant(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		bodies := []string{finch, "user_" + finch, "another customer"}
		s.ingestBodies(bodies...)
		for _, request := range []failures.ErasureRequest{
			{Keep: []string{"1"}}, {Also: []string{"3"}}, {Also: []string{"2"}, Keep: []string{"2"}}, {Keep: []string{"all"}},
		} {
			request.Value = finch
			_, err := s.Erase(s.ctx, request, "", anna)
			wantErrorIs(s, err, failures.ErrInvalid)
		}
		equal(s, "stored", s.storedBodies(), bodies)
	})
}

func TestErase_lists_the_next_uncertain_messages_after_a_decision(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		var messages []*broker.Stored
		for range 201 {
			messages = append(messages, parked("orders", "no", "user_"+finch))
		}
		s.ingestAndGroup(messages...)
		first, err := s.PreviewErase(s.ctx, failures.ErasureRequest{Value: finch})
		must(s, err)
		second, err := s.PreviewErase(s.ctx, failures.ErasureRequest{Value: finch, Keep: uncertainNames(first)})
		must(s, err)
		equal(s, "listed and undecided", []any{len(first.Uncertain), first.Unreadable, len(second.Uncertain), second.Unreadable, second.Complete},
			[]any{200, int64(201), 201, int64(1), false})
	})
}

// encodedBodies returns a message with this address in each encoding.
func encodedBodies(t testing.TB, address string) (bodies []string) {
	inner := []byte(`{"to":"` + address + `"}`)
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err := w.Write(inner)
	must(t, err)
	must(t, w.Close())
	twice, err := json.Marshal(map[string][]byte{"again": inner})
	must(t, err)
	for _, data := range [][]byte{inner, packed.Bytes(), twice, []byte("write to " + address)} {
		bodies = append(bodies, `{"data":"`+base64.StdEncoding.EncodeToString(data)+`"}`)
	}
	numbers := strings.ReplaceAll(fmt.Sprintf("%d", inner), " ", ",")
	return append(bodies, `{"data":"`+base64.RawURLEncoding.EncodeToString(inner)+`"}`,
		`{"originalTopic":"orders","error":"no","payload":{"type":"Buffer","data":`+numbers+`}}`)
}

func TestErase_looks_into_encoded_parts(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		others := encodedBodies(s, "e.wren@example.org")
		for _, body := range append(encodedBodies(s, finch), others...) {
			s.ingestAndGroup(&broker.Stored{Queue: "orders.dlq", Message: &broker.Message{Body: []byte(body)}})
		}
		e, err := s.PreviewErase(s.ctx, failures.ErasureRequest{Field: "body.data.to", Value: finch})
		must(s, err)
		equal(s, "with the field", e.Messages, []int64{1, 2, 5})
		_, err = s.Erase(s.ctx, failures.ErasureRequest{Value: finch}, "", anna)
		must(s, err)
		equal(s, "stored", s.storedBodies(), others)
	})
}

func TestErase_is_incomplete_while_an_encoded_part_is_damaged(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		packed := encodedBodies(s, finch)[1]
		s.ingestBodies(packed[:len(packed)-18]+`"}`, `{"key":"gYKDhIWGh4iJiouM","id":"eJwAAAAAAAAAAAAB"}`) // these only begin like formats
		e, err := s.PreviewErase(s.ctx, failures.ErasureRequest{Value: finch})
		must(s, err)
		equal(s, "the preview", []any{e.Complete, uncertainNames(e)}, []any{false, []string{"1"}})
	})
}

func TestErase_with_a_field_counts_only_that_field(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestBodies(`{"customer":{"id":44}}`, `{"customer":{"id":7},"file":"44.pdf","total":44}`, `{"customer":{"id":"user_44"}}`)
		e, err := s.PreviewErase(s.ctx, failures.ErasureRequest{Field: "body.customer.id", Value: "44"})
		must(s, err)
		equal(s, "the preview", []any{e.Messages, uncertainNames(e), e.MissingField}, []any{[]int64{1}, []string{"3"}, ""})

		e, err = s.Erase(s.ctx, failures.ErasureRequest{Field: "body.customer.id", Value: "45"}, "", anna)
		must(s, err)
		equal(s, "a customer without data", []any{e.Complete, e.MissingField, s.lastAuditDetail()}, []any{true, "", ""})
	})
}

func TestErase_says_that_no_message_has_the_field(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestBodies(`{"customer":{"id":44}}`)
		for _, field := range []string{"body.customer_id", "header.customer"} {
			request := failures.ErasureRequest{Field: field, Value: "44"}
			e, err := s.Erase(s.ctx, request, "", anna)
			wantErrorIs(s, err, failures.ErrIncomplete)
			equal(s, field, []any{e.Complete, e.MissingField, s.lastAuditDetail()}, []any{false, field, "INCOMPLETE: no message has the field " + field})

			request.AcceptMissingField = true
			e, err = s.Erase(s.ctx, request, "", anna)
			must(s, err)
			equal(s, field, []any{e.Complete, e.MissingField, s.lastAuditDetail()}, []any{true, field, "accepted: no message has the field " + field})
		}
	})
}
