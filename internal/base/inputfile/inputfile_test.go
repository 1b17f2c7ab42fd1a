package inputfile

import (
	"cmp"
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
			got, err := lines.Next()
			if _, isRefused := errors.AsType[NotUTF8Error](err); isRefused && !isText([]byte(want)) {
				return
			}
			if string(got) != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	})
}

func TestTextThatIsNotUTF8IsRefusedWithItsLine(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	for saved, want := range map[string]error{
		"a\r\nb\r\ngr\xf6\xdfe\r\n": NotUTF8Error{Line: 3}, // Windows-1252
		"\ufeffa\nZo\xeb Smith":     NotUTF8Error{Line: 2},
		"a\x00b\x00\n\x00":          NotUTF8Error{Line: 1}, // UTF-16 without a byte order mark
		"größe \ufffd\n":            nil,
	} {
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		_, file := Text(path, Small)
		_, stream := ReadText(strings.NewReader(saved), Small)
		var line error
		for lines := NewLines(strings.NewReader(saved), Small); line == nil; {
			_, line = lines.Next()
		}
		if !errors.Is(file, want) || !errors.Is(stream, want) || !errors.Is(line, cmp.Or(want, io.EOF)) {
			t.Errorf("%q: the file: %v; the stream: %v; its lines: %v; want %v", saved, file, stream, line, want)
		}
	}
}

// An export that was killed can end in the middle of a character. Its whole lines must still be read.
func TestALastLineMayBeCutOff(t *testing.T) {
	const cut = "gr\xc3"
	if got, err := NewLines(strings.NewReader(cut), Small).Next(); string(got) != cut || !errors.Is(err, io.EOF) {
		t.Errorf("%q, %v", got, err)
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
