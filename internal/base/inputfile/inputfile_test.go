package inputfile

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTextIsDecodedAndBytesAreKept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for _, saved := range []string{"a😀", "\ufeffa😀", "\xff\xfea\x00\x3d\xd8\x00\xde", "\xfe\xff\x00a\xd8\x3d\xde\x00"} {
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := Text(path, Small); err != nil || string(got) != "a😀" {
			t.Errorf("Text(%q) = %q, %v", saved, got, err)
		}
		if got, err := Bytes(path, Limit(len(saved))); err != nil || string(got) != saved {
			t.Errorf("Bytes(%q) = %q, %v", saved, got, err)
		}
		_, file := Text(path, 4)
		_, stream := ReadAll(strings.NewReader(saved), 4)
		_, line := NewLines(strings.NewReader(saved), 4).Next()
		for _, err := range []error{file, stream, line} {
			if !errors.Is(err, TooLargeError{4}) {
				t.Errorf("%q over the limit: %v", saved, err)
			}
		}
	}
}

func FuzzLinesLoseNothing(f *testing.F) {
	f.Add("a\r\n" + strings.Repeat("bcd", 5000) + "\ne")
	f.Fuzz(func(t *testing.T, text string) {
		_, _ = NewLines(strings.NewReader("\xff\xfe"+text), Line).Next()
		lines := NewLines(strings.NewReader("\ufeff"+text), Line)
		for want := range strings.Lines(text) {
			if got, _ := lines.Next(); string(got) != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	})
}

func TestCommonMistakesInJSONAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		" \n": "empty", `{"a":`: "in the middle", "{ // b\n}": "no comments", "{“a”:1}": "double quotes", "[1,\n]": "no comma",
		"{\u00a0}": "no-break", "{\x00}\x00": "UTF-8", "[1 2]": "invalid character",
	} {
		err := ExplainJSON([]byte(text), json.NewDecoder(strings.NewReader(text)).Decode(new(any)))
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestOnlyALargePipeNeedsATemporaryFile(t *testing.T) {
	dir := t.TempDir()
	for size, folder := range map[int]string{100: filepath.Join(dir, "missing"), spoolInMemory + 100: dir} {
		t.Setenv("TMPDIR", folder)
		text := strings.Repeat("0123456789abcde\n", size/16)
		var got []byte
		err := Spool(strings.NewReader(text), Line, func(r io.ReadSeeker) (err error) {
			got, err = io.ReadAll(r)
			return err
		})
		if left, _ := os.ReadDir(dir); err != nil || string(got) != text || len(left) > 0 {
			t.Errorf("%d of %d bytes, %d files left: %v", len(got), len(text), len(left), err)
		}
	}
}
