// Package host tells the benchmarks about the machine that they run on.
package host

import (
	"os"
	"path/filepath"
	"strings"
)

// Setting returns a variable of the environment. If that is empty, it looks into .services.env, in the working directory or above it.
func Setting(key string) string {
	if v := os.Getenv(key); v != "" {
		return v
	}
	for line := range strings.Lines(services()) {
		if v, ok := strings.CutPrefix(line, key+"="); ok {
			return strings.TrimSpace(v)
		}
	}
	return ""
}

func services() string {
	for dir, err := os.Getwd(); err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if content, err := os.ReadFile(filepath.Join(dir, ".services.env")); err == nil {
			return string(content)
		}
	}
	return ""
}
