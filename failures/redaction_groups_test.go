package failures

import (
	"fmt"
	"strings"
	"testing"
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
