package policies

import (
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/management"
)

func TestAPatternIsTheSameInAShellAndOnThePage(t *testing.T) {
	for _, name := range []string{"a.dlq", "my orders", "it's", `a\ b`, "a\nb", "Aufträge", "$(a)|b"} {
		p := management.Policy{Pattern: "^" + Literal(name) + "$"}
		if pattern := regexp.MustCompile(p.Pattern); !pattern.MatchString(name) || pattern.MatchString(name+"x") {
			t.Errorf("%s is no pattern for %q", p.Pattern, name)
		}
		for _, text := range []string{Command(p), Fields(p)} {
			if !strings.Contains(text, " '"+p.Pattern+"'") {
				t.Errorf("%s is not verbatim in: %s", p.Pattern, text)
			}
		}
	}
}

func TestFieldsNameTheTypeOfEachValue(t *testing.T) {
	got := Fields(management.Policy{Definition: management.Arguments{"a": "", "b": "7", "c": 1e9, "d": true, "e": []any{"x"}}})
	if want := `definition a = (empty), b = 7, c = 1000000000 (Number), d = true (Boolean), e = '["x"]' (List)`; !strings.HasSuffix(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}
