package failures_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

func TestGroups_join_errors_that_differ_in_a_name(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		arrive := func(names ...string) {
			for _, name := range names {
				s.ingestAndGroup(parked("orders", "tenant "+name+" is suspended", noBody))
			}
		}
		arrive("Owned")
		must(s, s.Groups.Annotate(s.ctx, s.groups(noFilter)[0].ID, failures.Annotation{Owner: new("sales")}, anna))
		arrive("Acme Ltd", "Globex Ltd", "Initech Ltd")
		narrow := s.groups(noFilter)[0].ID
		arrive("hooli", "umbrella")
		all := s.groups(noFilter)
		equal(s, "the groups", []any{len(all), all[0].Title, all[0].Count, all[1].Owner}, []any{2, "tenant # is suspended", int64(5), "sales"})
		equal(s, "by the earlier id", s.count(failures.Filter("group:"+narrow)), 3)
		must(s, s.Groups.Part(s.ctx, broker.Fingerprint("tenant hooli is suspended"), anna))
		arrive("hooli", "wonka")
		equal(s, "the parted group", s.groups(noFilter)[1].Count, 2)
	})
}

func TestGroups_show_a_value_while_it_is_the_only_one(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		s.ingestAndGroup(parked("orders", "order 1 has a float64", noBody), parked("orders", "order 2 has a float64", noBody))
		equal(s, "the headline", s.groups(noFilter)[0].Headline, "order # has a float64")
		s.ingestAndGroup(parked("orders", "order 2 has a float32", noBody))
		equal(s, "the headline", s.groups(noFilter)[0].Headline, "order # has a #")
	})
}

func TestGroups_of_former_rules_keep_their_ids_and_notes(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		const text = "Error: no\n    at pay (/app/shop.js:2:2)"
		id := fingerprint.ByRules(0, text).ID
		s.ingestAndGroup(parked("orders", text, noBody))
		must(s, s.execSQL(`UPDATE {groups} SET id = $1, root = $1, record = $2`, id, fmt.Sprintf(`{"ID":%q,"Root":%[1]q,"Title":"Error: no"}`, id)))
		must(s, s.execSQL(`UPDATE {bins} SET group_id = $1`, id))
		must(s, s.Groups.Annotate(s.ctx, id, failures.Annotation{Owner: new("sales"), Mute: new(time.Hour)}, anna))
		must(s, s.Reread(s.ctx, anna))
		s.ingestAndGroup(parked("orders", text, noBody))
		g := s.groups(failures.Filter("group:" + id))[0]
		equal(s, "the group", []any{g.ID, g.Count, g.Owner, g.Muted}, []any{id, int64(2), "sales", true})
		equal(s, "by the id in the log", s.count(failures.Filter("group:"+broker.Fingerprint(text))), 1)
	})
}

func TestErase_takes_a_value_out_of_a_group_of_former_rules(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		const format = "Error: customer %d is blocked\n    at pay (/app/shop.js:2:2)\n    at book (/app/shop.js:9:2)"
		s.ingestAndGroup(parked("orders", fmt.Sprintf(format, 471108), `{"customer":471108}`), parked("orders", fmt.Sprintf(format, 12), `{"customer":12}`))
		id := fingerprint.ByRules(1, fmt.Sprintf(format, 12)).ID
		record := fmt.Sprintf(`{"ID":%q,"Root":%[1]q,"Title":"Error: customer # is blocked","Rules":1,"Blanks":[{"values":{"471108":1,"12":1}}]}`, id)
		must(s, s.execSQL(`UPDATE {groups} SET id = $1, root = $1, record = $2`, id, record))
		must(s, s.execSQL(`UPDATE {bins} SET group_id = $1`, id))
		_, err := s.Erase(s.ctx, failures.ErasureRequest{Value: "471108"}, "", anna)
		must(s, err)
		equal(s, "the erased value's count", s.groups(noFilter)[0].Blanks[0].Values["471108"], int64(0))
	})
}

func TestGroups_that_the_previous_rules_kept_apart_go_on(t *testing.T) {
	onBothDatabases(t, func(s *testStore) {
		texts := []string{"no rate for {'id': 1, 'vat': None}", "no rate for {'id': 2, 'vat': 19}"}
		for _, text := range texts {
			former := fingerprint.ByRules(2, text)
			record := fmt.Sprintf(`{"ID":%q,"Root":%[1]q,"Title":%q,"Rules":2}`, former.ID, former.Title)
			must(s, s.execSQL(`INSERT INTO {groups} (id, root, record) VALUES ($1, $1, $2)`, former.ID, record))
		}
		for _, text := range append(texts, texts...) {
			s.ingestAndGroup(parked("orders", text, noBody))
		}
		for _, text := range texts {
			equal(s, text, s.count(failures.Filter("group:"+fingerprint.ByRules(2, text).ID)), 2)
		}
	})
}
