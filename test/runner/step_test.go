package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestARunFailsAndSaysWhy(t *testing.T) {
	t.Setenv("TESTFLAGS", "")
	for name, c := range map[string]struct {
		body, run, want string
		passes          bool
	}{
		"a test fails":            {body: `t.Error("wrong total")`, want: "wrong total"},
		"a goroutine panics":      {body: `go panic("nil map"); select {}`, want: "nil map"},
		"it does not compile":     {body: `missing()`, want: "undefined: missing"},
		"a test was renamed":      {run: "^TestOne$|^TestOld$", want: "no test matches ^TestOld$"},
		"a subtest was renamed":   {run: "^TestOne$/^old$", want: "no test matches"},
		"a required one is gone":  {body: `notRun("postgres: not running")`, want: "missing: postgres"},
		"an optional one is gone": {body: `notRun("node: not installed")`, want: "node: not installed", passes: true},
		"the parent is skipped":   {body: `(*testing.T).SkipNow(t)`, run: "^TestOne$/^sub$", want: "0 passed, 0 failed, 1 skipped", passes: true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			t.Chdir(dir)
			source := `package sample; import ("os"; "testing")
				func notRun(line string) { os.WriteFile(os.Getenv("HOLDFAST_NOT_RUN"), []byte(line), 0o600) }
				func TestOne(t *testing.T) {` + c.body + `}`
			for file, text := range map[string]string{"go.mod": "module sample\ngo 1.26\n", "sample_test.go": source} {
				if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			r := part{name: "sample", steps: []step{{packages: ".", run: c.run}}}.run(t.Context(), io.Discard)
			var out strings.Builder
			err := summarize(&out, []*result{r}, []string{"postgres"}, 0)
			if err != nil {
				out.WriteString(err.Error())
			}
			if (err == nil) != c.passes || !strings.Contains(out.String(), c.want) {
				t.Errorf("want %q, and passes = %v:\n%s", c.want, c.passes, &out)
			}
		})
	}
}
