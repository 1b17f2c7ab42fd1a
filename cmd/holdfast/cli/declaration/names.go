package declaration

import (
	"regexp"
	"strings"
)

var flagInText = regexp.MustCompile(`--[a-z-]+`)

// SettingName returns the name that a flag has as a setting, in a file or in a line from a worker: queue_type for
// --queue-type.
func SettingName(flag string) string {
	return strings.ReplaceAll(strings.TrimPrefix(flag, "--"), "-", "_")
}

// WithSettingNames replaces the flags in an error's text with their names as settings.
func WithSettingNames(text string) string { return flagInText.ReplaceAllStringFunc(text, SettingName) }
