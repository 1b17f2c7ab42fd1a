package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// Command returns the path of this tree's holdfast command. The file belongs to Go's build cache: do not change it or
// its folder.
func Command(t testing.TB) string {
	t.Helper()
	path, err := BuildCommand()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// BuildCommand is [Command] for a TestMain.
func BuildCommand() (string, error) { return command() }

var command = sync.OnceValues(func() (string, error) { return BuildTool("github.com/holdfast-mq/holdfast/cmd/holdfast") })

// startDir is read before any test can change the working directory.
var startDir, _ = os.Getwd()

// BuildTool returns the path of a program that go.mod lists as a tool. Go caches such a program, so it is linked once
// for all test packages.
func BuildTool(pkg string) (string, error) {
	root, _ := findUp(startDir, func(dir string) bool { return isFile(dir, filepath.Join("cmd", "holdfast", "main.go")) })
	cmd := exec.Command("go", "tool", "-n", pkg)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = root, &stderr
	path, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("building %s: %w\n%s", pkg, err, &stderr)
	}
	return strings.TrimSpace(string(path)), nil
}

// LinkCommand puts the command into dir, and returns its path there.
func LinkCommand(dir string) (string, error) {
	path, err := BuildCommand()
	if err != nil {
		return "", err
	}
	link := filepath.Join(dir, "holdfast")
	return link, os.Symlink(path, link)
}
