package testenv

import (
	"os/exec"
	"strings"
	"testing"
)

// LastRelease is the commit of release 0.0.10. Its programs must work with this tree, and its consumers beside this
// tree's. scripts/release-test reads it from here.
const LastRelease = "12e41500f8476cdd6dacc8ca7f6c89a34c34583b"

// CheckOutLastRelease returns a temporary folder with the files of [LastRelease]. In a clone that lacks the commit, it
// skips the test, and records that.
func CheckOutLastRelease(t testing.TB) (dir string) {
	t.Helper()
	if out, err := exec.CommandContext(t.Context(), "git", "cat-file", "-e", LastRelease+"^{commit}").CombinedOutput(); err != nil {
		t.Logf("git cat-file: %v: %s", err, strings.TrimSpace(string(out)))
		Skip(t, "history", "Git does not find the last release, "+LastRelease[:8]+" (git fetch --unshallow)")
	}
	dir = t.TempDir()
	const script = `cd "$(git rev-parse --show-toplevel)" && git archive "$1" | tar -xf - -C "$2"`
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", script, "sh", LastRelease, dir).CombinedOutput(); err != nil {
		t.Fatalf("checking out %s: %v\n%s", LastRelease, err, out)
	}
	return dir
}
