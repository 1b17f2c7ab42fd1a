package demorun

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestGoRunIsRecognisedWithAnyBuildCache(t *testing.T) {
	for path, want := range map[string]bool{
		"/tmp/go-build123/b001/exe/holdfast":                    true,
		"/cache/ab/" + strings.Repeat("ab", 32) + "-d/holdfast": true,
		"/usr/bin/holdfast":                                     false,
	} {
		if got := builtByGoRun.MatchString(path); got != want {
			t.Errorf("%s: got %v", path, got)
		}
	}
}

func TestHintsUseTheBareNameOnlyIfItStartsThisProgram(t *testing.T) {
	bin := t.TempDir()
	onPath := filepath.Join(bin, "holdfast")
	if runtime.GOOS == "windows" {
		onPath += ".exe"
	}
	if err := os.WriteFile(onPath, nil, 0o700); err != nil {
		t.Fatal(err)
	}
	const inWheel, ownBuild = "/venv/lib/python3.13/site-packages/holdfast_mq/bin/holdfast", "./bin/holdfast"
	t.Setenv("PATH", bin)
	for program, want := range map[string]string{onPath: "holdfast", inWheel: "holdfast", ownBuild: ownBuild} {
		if got := nameOnPath(program); got != want {
			t.Errorf("%s is called %s", program, got)
		}
	}
	t.Setenv("PATH", t.TempDir())
	if got := nameOnPath(inWheel); got != inWheel {
		t.Errorf("nothing is on the PATH, and it is called %s", got)
	}
}
