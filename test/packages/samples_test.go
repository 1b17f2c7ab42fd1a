//go:build unix

package packages

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The code samples of docs/consume/python.md and node.md run as they are printed. A test claims a sample by a text that
// only this one has, in one of two ways:
//
//   - a program under testdata has the line "# sample: TEXT" or "// sample: TEXT", which withSamples replaces;
//   - a variable of this package has the result of claimSample.
var (
	codeBlock    = regexp.MustCompile("(?ms)^```\\w*\n(.*?)^```$")
	sampleMarker = regexp.MustCompile(`(?m)^( *)(?:#|//) sample: (.+)\n`)

	claimedSamples []sample
)

// sample names a block of code on a language's page.
type sample struct {
	language
	part string
}

func claimSample(l language, part string) sample {
	s := sample{l, part}
	claimedSamples = append(claimedSamples, s)
	return s
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	return string(content)
}

func samplesOf(t *testing.T, l language) (all []string) {
	for _, match := range codeBlock.FindAllStringSubmatch(readFile(t, "../../docs/consume/"+l.name+".md"), -1) {
		all = append(all, match[1])
	}
	return all
}

func (s sample) text(t *testing.T) string {
	t.Helper()
	var found []string
	for _, text := range samplesOf(t, s.language) {
		if strings.Contains(text, s.part) {
			found = append(found, text)
		}
	}
	if len(found) != 1 {
		t.Fatalf("%d samples of %s.md have %q, want one", len(found), s.name, s.part)
	}
	return found[0]
}

func languageOf(path string) language {
	if filepath.Ext(path) == python.extension {
		return python
	}
	return node
}

// withSamples returns the program at path, with each marker replaced by its sample at the same indentation.
func withSamples(t *testing.T, path string) string {
	t.Helper()
	return sampleMarker.ReplaceAllStringFunc(readFile(t, path), func(marker string) string {
		match := sampleMarker.FindStringSubmatch(marker)
		var indented strings.Builder
		for line := range strings.Lines(sample{languageOf(path), match[2]}.text(t)) {
			indented.WriteString(match[1] + line)
		}
		return indented.String()
	})
}

// writeProgram saves a program where it finds the package, and returns its path.
func (p *project) writeProgram(name, text string) string {
	dir, err := os.MkdirTemp(p.dir, "program")
	must(p.t, err)
	path := filepath.Join(dir, name)
	must(p.t, os.WriteFile(path, []byte(text), 0o600))
	return path
}
