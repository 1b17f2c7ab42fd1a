package failures_test

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/failures"
)

// announced returns the kind and the title of each notification that applies now.
func (s *testStore) announced() map[string]string {
	kinds := map[string]string{}
	for _, n := range s.nextDigest().Events {
		_, title, _ := strings.Cut(n.Text, ": ")
		title, _, _ = strings.Cut(title, " | ")
		kinds[title] = n.Kind
	}
	return kinds
}

func TestTitlesLeaveOutHiddenValuesThatAnErrorQuotes(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		login := parked("orders", "login with swordfish failed", "{}")
		login.Message.Headers["x-api-key"] = "swordfish"
		s.ingestAndGroup(login, // the rule for card comes later
			parked("orders", "card of MÜLLER is blocked", `{"card":{"holder":"Eva M\u00fcller"},"state":"blocked"}`),
			parked("orders", "用户张伟不存在", `{"card":"张伟"}`),
			parked("orders", "no card for Jones", `<order><card>Jones</card></order>`),
			parked("orders", "cannot parse Smith", `card=Smith`),
			parked("orders", "4111111111111111 has expired", `{"card":4111111111111111}`),
			parked("orders", "4111111111111111 has expired", `{"card":4111111111111111}`))
		want := map[string]string{
			"login with (hidden) failed": "new", "card of (hidden) is blocked": "new", "用户(hidden)不存在": "new",
			"no card for (hidden)": "new", "cannot parse (hidden)": "new", "# has expired": "new",
		}
		equal(s, "notifications", s.announced(), want)
		for _, g := range s.groups(noFilter) {
			one, err := s.Groups.Get(s.ctx, g.ID)
			must(s, err)
			equal(s, g.Title, []string{want[g.Title], one.Title, g.Headline}, []string{"new", g.Title, strings.Replace(g.Title, "#", "(hidden)", 1)})
		}
	})
}

func TestTitlesOfJoinedGroupsHideValuesOfRemovedMessages(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestAndGroup(parked("orders", "Jones is blocked", `{"card":"Jones","id":"gone"}`), parked("orders", "no funds", "{}"))
		must(s, s.Groups.Join(s.ctx, s.message(2).Group, s.message(1).Group, anna))
		_, err := s.Erase(s.ctx, failures.ErasureRequest{Value: "gone"}, "", anna)
		must(s, err)
		equal(s, "notifications", s.announced(), map[string]string{"no funds": "new"})
	})
}

func TestSplitAnnouncesOnlyLaterValuesAndKeepsTheHint(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		const flask, spring = "Internal Server Error", `{"timestamp":"2026-01-02T03:04:05Z","status":500,"error":"Internal Server Error","path":"/orders"}`
		for range 10 {
			s.ingestAndGroup(parked("orders", flask, `{"country":"SE","via":"web"}`), parked("orders", spring, "{}"))
		}
		must(s, s.Groups.SplitBy(s.ctx, s.message(1).Group, "body.country", anna))
		must(s, s.Groups.SplitBy(s.ctx, s.message(1).Group, "body.via", anna))
		g := s.groups(failures.Filter("number:2"))[0]
		must(s, s.Groups.Split(s.ctx, g.ID, len(g.Blanks), anna))
		s.ingestAndGroup(parked("orders", flask, `{"country":"NO"}`), parked("orders", flask, `{"country":"SE","via":"app"}`))
		for _, g := range s.groups(noFilter) {
			if g.Hint == "" {
				s.Errorf("%s has no hint", g.Title)
			}
		}
		equal(s, "notifications", s.announced(), map[string]string{"[body.country: NO] " + flask: "new", "[body.via: app] [body.country: SE] " + flask: "new"})
	})
}

func TestErasedMessagesLeaveNoValuesInTheirGroups(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		login := parked("orders", "Jones is blocked", `{"id":40}`)
		login.Message.Headers["x-api-key"] = "Jones"
		s.ingestAndGroup(login,
			parked("orders", "cannot mail ada@example.com", `{"id":40}`), parked("orders", "cannot mail ben@example.com", `{"id":41}`))
		blocked, mail := s.message(1).Group, s.message(2).Group
		_, err := s.Erase(s.ctx, failures.ErasureRequest{Field: "body.id", Value: "40"}, "", anna)
		must(s, err)
		g, err := s.Groups.Get(s.ctx, blocked)
		must(s, err)
		equal(s, "the title", g.Title, "(hidden) is blocked")
		g, err = s.Groups.Get(s.ctx, mail)
		must(s, err)
		equal(s, "the values", g.Blanks[0].Values, map[string]int64{"ben@example.com": 1})
	})
}

func TestTheWordsOfAListedErrorAreFound(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestAndGroup(parked("orders", "Traceback (most recent call last):\n  File \"/app/shop.py\", line 3, in pay\n    rates[code]\nKeyError: 'SEK'", "{}"))
		equal(s, "groups", len(s.groups(`"KeyError: no entry for 'SEK'"`)), 1)
	})
}
