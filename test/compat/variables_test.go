package compat

import (
	"regexp"
	"strings"
	"testing"
)

var variableName = regexp.MustCompile(`^((HOLDFAST|AMQP|DATABASE)_[A-Z_]*[A-Z]=?|NO_COLOR|VISUAL|EDITOR)$`)

// addVariables adds the environment variables that the code names. Those that end in _FILE are computed, so it tries them.
func (tr *tree) addVariables(t *testing.T, f facts) {
	for _, name := range tr.constants(variableName) {
		if name, isSet := strings.CutSuffix(name, "="); isSet {
			f["variable for a child process "+name] = ""
			continue
		}
		f["variable "+name] = ""
		if start(t, []string{name + "_FILE=missing"}, tr.binary, "version").wait() != 0 {
			f["variable "+name+"_FILE"] = ""
		}
	}
}
