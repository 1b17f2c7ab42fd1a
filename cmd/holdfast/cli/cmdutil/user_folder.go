package cmdutil

import (
	"cmp"
	"path/filepath"
)

// UserFolder returns the folder in which commands keep a user's files, such as login tokens. It is empty if the user
// has no folder for settings.
func UserFolder(getenv func(string) string) string {
	folder := cmp.Or(getenv("XDG_CONFIG_HOME"), getenv("APPDATA"))
	if home := getenv("HOME"); folder == "" && home != "" {
		folder = filepath.Join(home, ".config")
	}
	if !filepath.IsAbs(folder) { // a relative path could put a token into a project's folder
		return ""
	}
	return filepath.Join(folder, "holdfast")
}
