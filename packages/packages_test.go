package packages

import (
	"embed"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestUnitTests(t *testing.T) {
	for dir, args := range map[string][]string{
		"python": {"python3", "-B", "-m", "unittest", "tests/test_app.py", "tests/test_service.py", "tests/test_values.py"},
		"node":   {"node", "--test", "test/app.test.js", "test/service.test.js", "test/values.test.js"},
	} {
		t.Run(dir, func(t *testing.T) {
			if _, err := exec.LookPath(args[0]); err != nil {
				testenv.Skip(t, args[0], "it is not installed")
			}
			cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
			cmd.Dir = filepath.Join(copySources(t), dir)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

// Embedded, the sources reach Go's test cache and the overlay of test/mutations.
//
//go:embed python/holdfast_mq/*.py python/tests/*.py node/package.json node/lib node/test
var sources embed.FS

func copySources(t *testing.T) string {
	dir := t.TempDir()
	if err := os.CopyFS(dir, sources); err != nil {
		t.Fatal(err)
	}
	return dir
}
