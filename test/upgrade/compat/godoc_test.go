//go:build servers && unix

package compat

// People copy the Example functions that godoc shows. Each file of them is compiled in a user's module against this tree,
// and those that state their output also run.

import (
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	exampleFunction = regexp.MustCompile(`(?m)^func Example\w*\(\) \{`)
	statedOutput    = regexp.MustCompile(`(?im)^\s*// (unordered )?output:`)

	// exampleFault matches a compiler's error, or an example whose output has changed.
	exampleFault = regexp.MustCompile(`(?m)^(\S+\.go:\d+:\d+: .*|--- FAIL: \w+)`)
)

func (r *release) runGodocExamples(t *testing.T) (findings []string) {
	const contrib = "contrib/hfwatermill" // a module of its own
	projects := map[string]string{".": t.TempDir(), contrib: t.TempDir()}
	for _, file := range r.exampleFiles(t) {
		project, source := projects["."], read(t, r.dir, file)
		if path.Dir(file) == contrib {
			project = projects[contrib]
		}
		if !statedOutput.MatchString(source) { // nothing would run, so spare it the linker
			file = strings.TrimSuffix(file, "_test.go") + ".go"
		}
		write(t, project, file, source)
	}
	for library, project := range projects {
		writeModule(t, project, filepath.Join(r.today, library))
		cmd := exec.CommandContext(t.Context(), "go", "test", "-count=1", "-vet=off", "-ldflags=-s", "./...")
		cmd.Dir = project
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Logf("%v\n%s", err, out)
			faults := exampleFault.FindAllString(string(out), -1)
			if len(faults) == 0 {
				t.Errorf("the examples of the module in %q could not be checked", library)
			}
			findings = append(findings, faults...)
		}
	}
	return findings
}

// exampleFiles returns the release's files that have an Example function of a public package.
func (r *release) exampleFiles(t *testing.T) (files []string) {
	must(t, fs.WalkDir(os.DirFS(r.dir), ".", func(file string, _ fs.DirEntry, err error) error {
		isPublicTest := strings.HasSuffix(file, "_test.go") && !notPublic.MatchString("/"+file)
		if isPublicTest && exampleFunction.MatchString(read(t, r.dir, file)) {
			files = append(files, file)
		}
		return err
	}))
	if len(files) == 0 {
		t.Fatal("the release has no godoc examples")
	}
	return files
}
