package teams

import "testing"

func TestTheFirstTeamThatMatchesOwnsAQueue(t *testing.T) {
	var x Index
	for _, team := range [][2]string{
		{"billing", "broker:shop queue:billing.* queue:refunds"},
		{"shop", "broker:shop"},
		{"lab", "broker:lab"},
		{"mail", "-broker:staging queue:mail"},
	} {
		if err := x.Add(team[0], team[1]); err != nil {
			t.Fatal(err)
		}
	}
	for source, want := range map[[2]string]string{
		{"shop", "billing.eu"}: "billing", {"shop", "refunds"}: "billing", {"shop", "mail"}: "shop", {"shop", ""}: "", {"lab", ""}: "lab",
		{"hr", "mail"}: "mail", {"hr", "billing.eu"}: "", {"staging", "mail"}: "", {"shop2", "tasks"}: "", {"", "mail"}: "",
	} {
		if got := x.Of(nil, source[0], source[1]); got != want {
			t.Errorf("%q belongs to %q, want %q", source, got, want)
		}
	}
}

func TestInvalidTeamsAreRefused(t *testing.T) {
	var x Index
	if err := x.Add("shop", "broker:shop"); err != nil {
		t.Fatal(err)
	}
	for _, team := range [][2]string{
		{"shop", "broker:hr"},
		{"", "broker:hr"},
		{"H R", "broker:hr"},
		{"hr", ""},
		{"hr", "payroll"},
		{"hr", "broker:hr since:2h"},
		{"hr", "(broker:hr"},
		{"hr", "body.team=hr"},
	} {
		if x.Add(team[0], team[1]) == nil {
			t.Errorf("%q was accepted", team)
		}
	}
}
