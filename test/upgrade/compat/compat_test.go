//go:build servers && unix

package compat

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

// A deliberateBreak is something that the release's docs promise, and that this tree refuses on purpose.
type deliberateBreak struct {
	check   string   // the subtest that notices it
	finding string   // a regular expression for what that subtest finds, with the error that tells the user what to do
	step    []string // texts that one line of the changelog's newest section must have
}

// deliberateBreaks starts empty again with each release.
var deliberateBreaks = []deliberateBreak{}

func TestProgramsOfTheLastRelease(t *testing.T) {
	r := checkOut(t)
	checks := map[string]func(*testing.T) (findings []string){
		"go_names":        r.checkGo,
		"godoc":           r.runGodocExamples,
		"commands":        r.checkCommands,
		"settings":        r.checkSettings,
		"protocol":        r.checkProtocol,
		"first_pages":     r.runFirstPages,
		"first_consumers": r.runFirstConsumers,
		"examples":        r.runExamples,
		"packages":        r.runPackages,
	}
	for name, check := range checks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			judge(t, name, check(t))
		})
	}
	t.Run("changelog", func(t *testing.T) {
		newest := strings.Split(read(t, r.today, "CHANGELOG.md"), "\n## ")[1]
		for _, b := range deliberateBreaks {
			if checks[b.check] == nil {
				t.Errorf("there is no check %q", b.check)
			}
			if !slices.ContainsFunc(strings.Split(newest, "\n"), b.isExplainedIn) {
				t.Errorf("no line in the newest section of CHANGELOG.md has %q", b.step)
			}
		}
	})
}

func (b deliberateBreak) isExplainedIn(line string) bool {
	return !slices.ContainsFunc(b.step, func(text string) bool { return !strings.Contains(line, text) })
}

// judge fails for a finding that is no deliberate break, and for a break that the check does not find.
func judge(t *testing.T, check string, findings []string) {
	slices.Sort(findings)
	findings = slices.Compact(findings)
	t.Logf("%d findings: %q", len(findings), findings)
	for _, b := range deliberateBreaks {
		if b.check != check {
			continue
		}
		isThisBreak := regexp.MustCompile("(?s)" + b.finding).MatchString
		if !slices.ContainsFunc(findings, isThisBreak) {
			t.Errorf("nothing breaks like %q, so remove that entry of deliberateBreaks", b.finding)
		}
		findings = slices.DeleteFunc(findings, isThisBreak)
	}
	for _, finding := range findings {
		t.Error(finding)
	}
}

// release is the last release, beside this tree.
type release struct {
	dir     string // has the release's files
	today   string // the root of this tree
	project string // see newProject
	samples []sample
}

// sample is a block of code on one of the release's pages, or a span of code in its text.
type sample struct {
	page     string
	language string // of a block, or inline
	text     string
}

const inline = "inline"

var (
	codeBlock = regexp.MustCompile("(?ms)^ *```(\\w*)\n(.*?)^ *```$")
	codeSpan  = regexp.MustCompile("`([^`\n]+)`")
)

func checkOut(t *testing.T) *release {
	today, err := filepath.Abs("../../..")
	must(t, err)
	r := &release{dir: testenv.CheckOutLastRelease(t), today: today}
	must(t, fs.WalkDir(os.DirFS(r.dir), ".", func(page string, _ fs.DirEntry, err error) error {
		if err != nil || !isUserPage(page) {
			return err
		}
		text := read(t, r.dir, page)
		for _, block := range codeBlock.FindAllStringSubmatch(text, -1) {
			r.samples = append(r.samples, sample{page, block[1], block[2]})
		}
		for _, span := range codeSpan.FindAllStringSubmatch(codeBlock.ReplaceAllString(text, ""), -1) {
			r.samples = append(r.samples, sample{page, inline, span[1]})
		}
		return nil
	}))
	r.project = r.newProject(t)
	return r
}

func isUserPage(path string) bool {
	isManual := strings.HasPrefix(path, "docs/") && !strings.HasPrefix(path, "docs/dev/")
	return strings.HasSuffix(path, ".md") && (path == "README.md" || isManual || strings.HasPrefix(path, "examples/"))
}

// samplesIn returns the samples in these languages, and fails if there are none.
func (r *release) samplesIn(t *testing.T, languages ...string) []sample {
	found := slices.DeleteFunc(slices.Clone(r.samples), func(s sample) bool { return !slices.Contains(languages, s.language) })
	if len(found) == 0 {
		t.Fatalf("the release has no samples in %q", languages)
	}
	return found
}

// sampleWith returns the first sample of a page that has a text.
func (r *release) sampleWith(t *testing.T, page, text string) string {
	i := slices.IndexFunc(r.samples, func(s sample) bool { return s.page == page && strings.Contains(s.text, text) })
	if i < 0 {
		t.Fatalf("no sample of %s has %q", page, text)
	}
	return r.samples[i].text
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return string(text)
}

// write also makes the folder, and returns the file's path.
func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	file := filepath.Join(dir, name)
	must(t, os.MkdirAll(filepath.Dir(file), 0o700))
	must(t, os.WriteFile(file, []byte(text), 0o700))
	return file
}

// tool runs a program that must succeed, and returns its standard output.
func tool(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}
