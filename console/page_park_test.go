package console

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/operations/parking"
)

func TestParkPage(t *testing.T) {
	waited := parking.Request{Wait: true, Patience: pageStopWait, Filter: `body.note="<b>"`, IDs: []string{"9d1f"}}
	for name, c := range map[string]struct {
		page  parkPage
		texts []string // one that begins with ! must not be there
	}{
		"asks_for_a_stop": {parkPage{Report: parking.Report{MustStop: true}}, []string{"Wait for the stop", "!still there"}},
		"says_that_the_wait_has_ended_and_keeps_the_selection": {
			parkPage{Report: parking.Report{MustStop: true}, Asked: waited},
			[]string{"still there after 50s", `type="hidden" name="suspect" value="9d1f"`, `type="hidden" name="q" value="body.note=&#34;&lt;b&gt;&#34;"`},
		},
		"shows_a_head_without_suspecting_it": {
			parkPage{Report: parking.Report{Heads: []parking.Suspect{{ID: "orders-0@7", Why: "it waits"}}}},
			[]string{"First uncommitted record orders-0@7", "Choose orders-0@7", "!Possible suspect"},
		},
		"replays_only_the_culprits": {
			parkPage{Report: parking.Report{Queue: "orders", Count: 3, Parked: 3, Displaced: []parking.Displaced{{Group: "a0a4", Count: 2}}}},
			[]string{"replay --group " + parking.CulpritGroup(), "2 healthy records", "keep-your-library.md"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			page, err := templateFor("park", "../")
			if err != nil {
				t.Fatal(err)
			}
			var out strings.Builder
			if err := page.ExecuteTemplate(&out, "main", templateData{View: c.page}); err != nil {
				t.Fatal(err)
			}
			for _, text := range c.texts {
				if bare, absent := strings.CutPrefix(text, "!"); strings.Contains(out.String(), bare) == absent {
					t.Errorf("want %q in:\n%s", text, &out)
				}
			}
		})
	}
}
