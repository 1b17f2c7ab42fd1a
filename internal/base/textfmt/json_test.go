package textfmt

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode"
)

func TestJSON_shows_everything_and_changes_nothing(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"plain", "Aufträge €", "\x7f", "a\u009b2Jb", "\u202egnp.exe", "\u2066x\u2069", "\ufeff", "\U000e0041", "😀", "\x1b]0;x\a\n"} {
		var out strings.Builder
		if err := json.NewEncoder(TerminalJSON(&out)).Encode(map[string]string{"text": text}); err != nil {
			t.Fatal(err)
		}
		if strings.IndexFunc(strings.TrimSuffix(out.String(), "\n"), func(r rune) bool { return !unicode.IsPrint(r) }) >= 0 {
			t.Errorf("%q: a terminal would obey %q", text, out.String())
		}
		var back map[string]string
		if err := json.Unmarshal([]byte(out.String()), &back); err != nil || back["text"] != text {
			t.Errorf("%q came back as %q (%v)", text, back["text"], err)
		}
	}
}
