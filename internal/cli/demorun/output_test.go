package demorun

import (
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
