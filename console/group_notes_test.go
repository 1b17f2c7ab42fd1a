package console

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
)

var noRatePage = "failures/" + broker.Fingerprint("no rate")

// newGroupSite has one group of n messages.
func newGroupSite(t *testing.T, n int) *replaySite {
	s := newReplaySite(t)
	s.fail(n, broker.ReasonExhausted, "no rate")
	s.awaitCounts(int64(n), 0)
	s.await(noRatePage, fmt.Sprint("Discard ", n, "…"))
	return s
}

// notesForm returns what a browser sends for the notes on a page, if nobody types.
func notesForm(page string) url.Values {
	form := url.Values{}
	for _, field := range regexp.MustCompile(`name="previous_(\w+)" value="([^"]*)"`).FindAllStringSubmatch(page, -1) {
		text := strings.ReplaceAll(html.UnescapeString(field[2]), "\n", "\r\n")
		form.Set(field[1], text)
		form.Set("previous_"+field[1], text)
	}
	return form
}

func (s *replaySite) expectNotes(want failures.Notes) {
	s.Helper()
	g, err := s.store.Groups.Get(s.Context(), broker.Fingerprint("no rate"))
	if err != nil || g.Notes != want {
		s.Errorf("the notes are %+v, want %+v (%v)", g.Notes, want, err)
	}
}

func TestANoteIsNotSavedOverOneThatItsAuthorHasNotSeen(t *testing.T) {
	s := newGroupSite(t, 1)
	page := s.open(noRatePage, nil)
	anna, ben, kim := notesForm(page), notesForm(page), notesForm(page)
	ben.Set("note", "do NOT\r\ndiscard")
	s.send(noRatePage+"/notes", ben)
	kim.Set("owner", "kim")
	s.send(noRatePage+"/notes", kim)
	anna.Set("note", "test orders")
	again := s.open(noRatePage+"/notes", anna, "not saved yet", "their text:</b> do NOT\ndiscard", "test orders</textarea>")
	s.expectNotes(failures.Notes{Owner: "kim", Note: "do NOT\ndiscard"})

	anna = notesForm(again)
	anna.Set("note", "both")
	s.send(noRatePage+"/notes", anna)
	s.expectNotes(failures.Notes{Owner: "kim", Note: "both"})
}

func TestTheAPISaysWhichNoteItReplaces(t *testing.T) {
	s := newGroupSite(t, 1)
	path := "api/v1/" + noRatePage + "/notes"
	if got := s.open(path, url.Values{"note": {"keep"}}); strings.Contains(got, "warnings") {
		t.Errorf("the first note gets %s", got)
	}
	s.open(path, url.Values{"note": {"drop"}, "previous_note": {""}}, `"status":409`, "keep")
	s.expectNotes(failures.Notes{Note: "keep"})
	s.open(path, url.Values{"note": {"drop"}}, `has replaced the note \"keep\"`)
}

func TestANoteThatIsTooLongIsRefusedAndNotCut(t *testing.T) {
	s := newGroupSite(t, 1)
	long := strings.Repeat("x", 5000)
	form := notesForm(s.open(noRatePage, nil))
	form.Set("note", long)
	s.open(noRatePage+"/notes", form, "has 5000 bytes, and may have 4096", long+"</textarea>")
	if got := s.request("api/v1/"+noRatePage+"/notes", url.Values{"link": {long}}).Code; got != http.StatusBadRequest {
		t.Errorf("status %d", got)
	}
	s.expectNotes(failures.Notes{})
}

func (s *replaySite) groups() []failures.Group {
	s.Helper()
	list, err := s.store.Groups.List(s.Context(), "", 10)
	s.must(err)
	return list.Groups
}

func TestASplitThatWasUndoneCanBeMadeAgain(t *testing.T) {
	for how, value := range map[string]string{"field": "body.order", "blank": "1"} {
		t.Run(how, func(t *testing.T) {
			s := newReplaySite(t)
			s.failMore(0, 1, broker.ReasonExhausted, "the bank answered 17")
			s.failMore(1, 1, broker.ReasonExhausted, "the bank answered 23")
			s.awaitCounts(2, 0)
			s.await("failures", "2 messages")
			whole := s.groups()[0].ID
			s.send("failures/"+whole+"/split", url.Values{how: {value}})
			for _, part := range s.groups() {
				s.send("failures/"+part.ID+"/notes", url.Values{"note": {"note of " + part.ID}})
				s.send("failures/"+part.ID+"/join", url.Values{"to": {whole}})
				s.open("failures/"+whole, nil, "Its note: note of "+part.ID)
			}
			s.send("failures/"+whole+"/split", url.Values{how: {value}})
			if parts := s.groups(); len(parts) != 2 || parts[0].Note != "note of "+parts[0].ID {
				t.Errorf("the groups are %+v", parts)
			}
		})
	}
}

func TestAnOpenPlanFollowsItsMessagesThroughASplitAndAJoin(t *testing.T) {
	s := newGroupSite(t, 2)
	whole := broker.Fingerprint("no rate")
	_, err := s.store.Plans.New(t.Context(), failures.Request{Kind: failures.Replay, Filter: "queue:orders"}, tester)
	s.must(err)
	s.send(noRatePage+"/split", url.Values{"field": {"body.order"}})
	if strings.Contains(s.open(noRatePage, nil), `id="p1"`) {
		t.Error("the emptied group still has the plan's card")
	}
	for _, part := range s.groups() {
		s.open("failures/"+part.ID, nil, `id="p1"`)
		s.open("failures", nil, "Plan 1 is ready to start")
		s.send("failures/"+part.ID+"/join", url.Values{"to": {whole}})
	}
	if p, err := s.store.Plans.Get(t.Context(), 1); err != nil || len(p.Groups) != 1 || p.Groups[whole] != 2 {
		t.Errorf("the plan has the groups %v (%v)", p.Groups, err)
	}
}
