package demo

import (
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

var inUse = regexp.MustCompile(`is in use by process \d+, which listens on nats://127\.0\.0\.1:\d+: other commands reach it by embedded:`)

// commands returns the commands that the demo prints, up to the one that contains last.
func (s *demoProcess) commands(last string) []string {
	s.t.Helper()
	s.await(last)
	return slices.DeleteFunc(slices.Clone(s.said), func(line string) bool { return !strings.HasPrefix(line, "  ") })
}

// runInShell runs commands in a shell. All must succeed, and together say these things.
func runInShell(t *testing.T, commands []string, wants ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", strings.Join(commands, "\n")).CombinedOutput()
	if err != nil {
		t.Fatalf("%q: %v\n%s", commands, err, out)
	}
	for _, want := range wants {
		if !strings.Contains(string(out), want) {
			t.Errorf("it lacks %q:\n%s", want, out)
		}
	}
}

// TestKeepLeavesABrokerForTheOtherCommands types what it prints.
func TestKeepLeavesABrokerForTheOtherCommands(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := start(t, "--keep", "--dir", dir, "--orders", "200")
	discard := []string{holdfast + " plan new unexpected --discard --why 'cut off'", holdfast + " plan start 4 --wait"}
	runInShell(t, append(s.commands(" --malformed --why"), discard...), "no exchange rate for SEK", "replay stopped", "replay finished")
	s.await("replayed, and charged")
	page, err := http.Get(regexp.MustCompile(`Open the console: (\S+)`).FindStringSubmatch(strings.Join(s.said, "\n"))[1] + "plans/1")
	if err != nil || page.Body.Close() != nil || page.StatusCode != http.StatusOK {
		t.Errorf("the console answers %v, %v", page, err)
	}
	_, stderr, code := run(t, "demo", "--dir", dir)
	if code != 2 || !inUse.MatchString(stderr) {
		t.Errorf("a second demo on the folder: exit code %d, %s", code, stderr)
	}
	if code := s.signalAndWait(syscall.SIGINT); code != 0 {
		t.Errorf("exit code %d", code)
	}
	// What a person has replayed or discarded is not lost.
	if b := runAndCheck(t, "--dir", dir); b.Duplicates != 0 || charges(dir) != 190 {
		t.Errorf("%d are charged: %+v", charges(dir), b)
	}
}

// TestAKeptFolderCanBeInspected has a folder whose name needs quotes and escapes.
func TestAKeptFolderCanBeInspected(t *testing.T) {
	t.Parallel()
	s := start(t, "--dir", filepath.Join(t.TempDir(), "100% mine"), "--orders", "40")
	script := s.commands(" audit")
	for range s.lines {
		continue
	}
	if err := s.Wait(); err != nil {
		t.Fatal(err)
	}
	runInShell(t, script, "malformed body: ", "order-007", "replay stopped")
}
