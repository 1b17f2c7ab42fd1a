package demorun

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// builtByGoRun matches a path in Go's temporary folder or in its build cache, wherever GOCACHE points.
var builtByGoRun = regexp.MustCompile(`/go-build|/[0-9a-f]{64}-d/`)

// ProgramName returns the command with which the user has started this program. If that was go run, the result names
// sourceFolder.
func ProgramName(sourceFolder string) string {
	if builtByGoRun.MatchString(filepath.ToSlash(os.Args[0])) {
		return "go run " + sourceFolder
	}
	return textfmt.ShellWord(nameOnPath(os.Args[0]))
}

// nameOnPath returns the bare name of program if that starts the same program, and otherwise its whole path. Holdfast's
// packages for Python and Node put a launcher on the PATH, which runs the binary in the package's own folder. That
// counts as the same program.
func nameOnPath(program string) string {
	name := strings.TrimSuffix(filepath.Base(program), ".exe")
	found, err := exec.LookPath(name)
	if err == nil && (isSameFile(found, program) || inPythonOrNodePackage.MatchString(filepath.ToSlash(program))) {
		return name
	}
	return program
}

// inPythonOrNodePackage matches the path of a binary that came with one of those packages.
var inPythonOrNodePackage = regexp.MustCompile(`/(holdfast_mq|node_modules)/`)

func isSameFile(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return errFirst == nil && errSecond == nil && os.SameFile(first, second)
}
