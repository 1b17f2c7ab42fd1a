package editor

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestMain is also the editor, which writes its flags into the file.
func TestMain(m *testing.M) {
	if os.Getenv("BE_THE_EDITOR") == "" {
		os.Exit(m.Run())
	}
	last := len(os.Args) - 1
	if err := os.WriteFile(os.Args[last], []byte(strings.Join(os.Args[1:last], ",")), 0o600); err != nil {
		panic(err)
	}
}

func TestCommand(t *testing.T) {
	t.Setenv("BE_THE_EDITOR", "1")
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for editor, want := range map[string]string{self: "", `"` + self + `" --wait "two words"`: "--wait,two words"} {
		path := filepath.Join(t.TempDir(), "Zoë & $HOME 100%")
		if out, err := Command(t.Context(), editor, path).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", editor, err, out)
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("%s wrote %q: %v", editor, got, err)
		}
	}
}

func TestWithoutAdditions(t *testing.T) {
	for _, c := range []struct{ original, edited, want string }{
		{"a", "b\n", "b"},
		{"a", "\ufeffb\r\n", "b"},
		{"a", "b\r", "b\r"},
		{"a\r", "b\r\n", "b\r"},
		{"\ufeffa\r\n", "\ufeffb\r\n", "\ufeffb\r\n"},
	} {
		if got := WithoutAdditions([]byte(c.edited), []byte(c.original)); string(got) != c.want {
			t.Errorf("%q became %q", c, got)
		}
	}
}
