package failures

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

func TestAGroupOfAnOlderReleaseShowsNoCredential(t *testing.T) {
	g := Group{
		Title: "order # refused for Bearer #, password=hunter", Headline: "order ORD-7712 refused for Bearer sk9fQ2xLmZ7, password=hunter",
		Blanks: []Blank{{Values: map[string]int64{"ORD-7712": 2}}, {Values: map[string]int64{"sk9fQ2xLmZ7": 2}}},
	}
	g.maskCredentials()
	shown := fmt.Sprint(g.Title, g.Headline, g.Blanks)
	if strings.Contains(shown, "sk9f") || strings.Contains(shown, "hunter") || g.Blanks[0].Values["ORD-7712"] != 2 {
		t.Error(shown)
	}
}

func TestATitleShowsNoPartOfACredential(t *testing.T) {
	for _, text := range []string{
		"OperationalError: postgresql+psycopg://app:hunter/two#three@db:5432/x refused",
		"SQLException: jdbc:mysql://app:hunter?two@db/x",
		`refused: mysql:\/\/root:hunter@db\/x`,
		"Command ['curl', '-u', 'bob:hunter', '--password', 'hunter2'] returned 22",
		"login --password hunter failed with Cookie: sid=hunter2",
		"fault <Password>hunter2</Password>",
	} {
		own := fingerprint.Of(text)
		g := Group{Title: own.Title}
		for _, v := range own.Values {
			g.Blanks = append(g.Blanks, Blank{Values: map[string]int64{v.Text: 2}})
		}
		g.Headline = g.headline()
		g.maskCredentials()
		if shown := fmt.Sprint(g.Title, g.Headline, g.Blanks); strings.Contains(shown, "hunter") {
			t.Errorf("%s\nis shown as %s", text, shown)
		}
	}
}
