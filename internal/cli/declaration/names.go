package declaration

import (
	"regexp"
	"strings"
)

var flagInText = regexp.MustCompile(`--[a-z-]+`)

// SettingName is the name that a flag has in a file or a line.
func SettingName(flag string) string {
	return strings.ReplaceAll(strings.TrimPrefix(flag, "--"), "-", "_")
}

// WithSettingNames rewrites the flags in the text of a mistake.
func WithSettingNames(text string) string { return flagInText.ReplaceAllStringFunc(text, SettingName) }
