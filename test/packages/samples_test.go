//go:build servers && unix

package packages

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The code samples of docs/consume/python.md and node.md run as they are printed. A test claims a sample by a text that
// only this one has, in one of three ways:
//
//   - a program under testdata has the line "# sample: TEXT" or "// sample: TEXT", which withSamples replaces. With
//     "body of" in the place of "sample", it gets only the body of the function that begins in the line with TEXT;
//   - a variable of this package has the result of claimSample;
//   - it is a part of the page's service, which joinSamples puts together.
//
// The recipes in examples/LANGUAGE/on_mysql.* count as one more sample, whose functions "body of" finds.
var (
	codeBlock    = regexp.MustCompile("(?ms)^```\\w*\n(.*?)^```$")
	sampleMarker = regexp.MustCompile(`(?m)^( *)(?:#|//) (sample|body of): (.+)\n`)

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

func recipesOf(t *testing.T, l language) string {
	return readFile(t, "../../examples/"+l.name+"/on_mysql"+l.extension)
}

func (s sample) text(t *testing.T) string {
	t.Helper()
	var found []string
	for _, text := range append(samplesOf(t, s.language), recipesOf(t, s.language)) {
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

// body returns the lines that follow the sample's own text, as long as they are indented further than its line.
func (s sample) body(t *testing.T) string {
	t.Helper()
	_, rest, _ := strings.Cut(s.text(t), s.part)
	_, rest, _ = strings.Cut(rest, "\n")
	indentation := rest[:len(rest)-len(strings.TrimLeft(rest, " "))]
	var body strings.Builder
	for line := range strings.Lines(rest) {
		statement, isInside := strings.CutPrefix(line, indentation)
		if !isInside {
			break
		}
		body.WriteString(statement)
	}
	return body.String()
}

// withSamples returns the program at path, with each marker replaced by its sample at the same indentation.
func withSamples(t *testing.T, path string) string {
	t.Helper()
	return sampleMarker.ReplaceAllStringFunc(readFile(t, path), func(marker string) string {
		match := sampleMarker.FindStringSubmatch(marker)
		s := sample{languageOf(path), match[3]}
		text := s.text(t)
		if match[2] == "body of" {
			text = s.body(t)
		}
		var indented strings.Builder
		for line := range strings.Lines(text) {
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
