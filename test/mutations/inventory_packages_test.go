package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// harmlessScripts lists the files of the packages that report no success and make no id, by what they do instead.
var harmlessScripts = map[string]string{
	"they name, find or configure things":    "__init__.py _binary.py _settings.py binary.js builtins.js index.js",
	"they describe or log a failure":         "_errors.py _http.py _sentry.py _trace.py awaits.js exception.js sentry.js trace.js",
	"they run beside the messages":           "_signals.py _testing.py",
	"they pass on what another file decides": "_body.py _hooks.py _publisher.py outgoing.js",
}

func TestEveryFileOfThePackagesHasAMutation(t *testing.T) {
	t.Chdir("../..")
	var harmless []string
	for _, names := range harmlessScripts {
		harmless = append(harmless, strings.Fields(names)...)
	}
	for _, pattern := range []string{"packages/python/holdfast_mq/*.py", "packages/node/lib/*.js"} {
		files, err := filepath.Glob(pattern)
		if len(files) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		for _, file := range files {
			mutated := slices.ContainsFunc(mutations, func(m mutation) bool { return m.file == file })
			if mutated == slices.Contains(harmless, filepath.Base(file)) {
				t.Errorf("%s needs either a mutation or a place in harmlessScripts", file)
			}
		}
	}
}
