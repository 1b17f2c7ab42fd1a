package textfmt

import (
	"os/exec"
	"strings"
	"testing"
	"unicode"
)

var hostile = []string{
	"", "orders", "or ders", "it's", "$(touch seen)", "`touch seen`", "${HOME}", "a;b", "a|b", "a&b", "a>seen", "*", "~", "#x", "!x", `\`, `"`,
	"a\nb", "a\rb", "\x1b]0;x\a", "\u009b2J", "a\u202eb", "Aufträge", "\xff", "'\n$(touch seen)", "{a,b}", "[a-z]", "=ls", "-x",
}

// A real shell reads what was written.
func TestAShellSeesOneWord(t *testing.T) {
	t.Parallel()
	for _, s := range hostile {
		for _, written := range []string{ShellWord(s), ShellQuote(s)} {
			cmd := exec.Command("bash", "-c", `set -- `+written+`; printf '%s\0' "$@"`)
			cmd.Dir = t.TempDir()
			out, err := cmd.CombinedOutput()
			if err != nil || string(out) != s+"\x00" {
				t.Errorf("%q as %s: the shell sees %q (%v)", s, written, out, err)
			}
			if strings.ContainsFunc(written, func(r rune) bool { return !unicode.IsPrint(r) }) {
				t.Errorf("%q as %q: a terminal would obey it", s, written)
			}
		}
		if strings.Contains(ShellQuote(s), " ") || strings.Contains(ShellWord(s), " ") && s != "or ders" {
			t.Errorf("%q: wrapping could break it", s)
		}
	}
}

func TestOperandsAreNoFlags(t *testing.T) {
	t.Parallel()
	for want, words := range map[string][]string{
		"orders":        {"orders"},
		"-- --yes":      {"--yes"},
		"-- a -x -y":    {"a", "-x", "-y"},
		"a 'b;c' '' ''": {"a", "b;c", "", ""},
	} {
		if got := ShellOperands(words...); got != want {
			t.Errorf("%q: %s, want %s", words, got, want)
		}
	}
}

func TestEveryShellReadsANameWithSpaces(t *testing.T) {
	t.Parallel()
	for _, s := range []string{"my orders", " two  spaces ", "offene Aufträge"} {
		out, err := exec.Command("sh", "-c", `printf '%s|' `+ShellWord(s)).CombinedOutput()
		if err != nil || string(out) != s+"|" || ShellWord(s) != "'"+s+"'" {
			t.Errorf("%q as %s: the shell sees %q (%v)", s, ShellWord(s), out, err)
		}
	}
}
