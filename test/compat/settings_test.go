package compat

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The mistakes that internal/connection/settings reports, here for line 2.
var (
	knownSettings = regexp.MustCompile(`yaml:2: .* has no such setting: use (.*)`)
	settingKind   = regexp.MustCompile(`yaml:2: .* must be (?:a )?(list|mapping|duration|whole number|true or false|non-empty string)`)
)

// addSettings finds the YAML settings as a user could: the command answers an unknown one with those that it knows.
func (tr *tree) addSettings(t *testing.T, f facts) {
	file := filepath.Join(t.TempDir(), "settings.yaml")
	for _, command := range []string{"serve", "consume"} {
		if !f.has("flag holdfast " + command + " --config") {
			continue
		}
		exploreSetting(f, "setting "+command+" ", "%s", func(yaml string) string {
			write(t, file, yaml)
			return start(t, nil, tr.binary, command, "--check", "--config", file).exits(2)
		})
	}
}

// exploreSetting adds the setting whose value is the %s of document, and those below it.
func exploreSetting(f facts, name, document string, check func(yaml string) string) {
	mistakes := check(fmt.Sprintf(document, "\n {unknown: 1}"))
	if known := knownSettings.FindStringSubmatch(mistakes); known != nil {
		for field := range strings.SplitSeq(known[1], ", ") {
			f[name+"."+field] = ""
			if field != "env" && field != "file" { // the two sources of a secret
				exploreSetting(f, name+"."+field, fmt.Sprintf(document, "{"+field+": %s}"), check)
			}
		}
		return
	}
	switch kind := settingKind.FindStringSubmatch(mistakes); {
	case kind == nil:
	case kind[1] == "list":
		exploreSetting(f, name+"[]", fmt.Sprintf(document, "[%s]"), check)
	case kind[1] == "mapping": // the user chooses the names
		exploreSetting(f, name+".*", fmt.Sprintf(document, "{orders: %s}"), check)
	default:
		f[name] = strings.TrimPrefix(kind[1], "non-empty ")
	}
}
