package compat

import (
	"archive/zip"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// checkOutExamples makes a module from a release's examples that depends on this tree, as a user's module would.
// It fails in a clone that lacks the commit.
func checkOutExamples(t *testing.T, commit string) (dir string) {
	dir = t.TempDir()
	packed := tool(t, root, "git", "archive", "--format=zip", commit, "README.md", "examples", "*example_test.go")
	archive, err := zip.NewReader(strings.NewReader(packed), int64(len(packed)))
	must(t, err)
	must(t, os.CopyFS(dir, archive))
	for _, file := range archive.File {
		if strings.HasSuffix(file.Name, ".go") { // an example must import its own packages, not today's
			write(t, filepath.Join(dir, file.Name), strings.ReplaceAll(read(t, dir, file.Name), module+"/examples/", "released/examples/"))
		}
	}

	_, program, _ := strings.Cut(read(t, dir, "README.md"), "```go\n")
	program, _, _ = strings.Cut(program, "```")
	must(t, os.Mkdir(filepath.Join(dir, "examples/readme"), fs.ModePerm))
	write(t, filepath.Join(dir, "examples/readme/main.go"), program)

	tree, err := filepath.Abs(root)
	must(t, err)
	for _, name := range []string{"go.mod", "go.sum"} {
		write(t, filepath.Join(dir, name), read(t, root, name))
	}
	tool(t, dir, "go", "mod", "edit", "-module=released", "-require="+module+"@v0.0.0", "-replace="+module+"="+tree)
	return dir
}
