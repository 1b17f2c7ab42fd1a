package settings

import (
	"strings"

	"github.com/holdfast-mq/holdfast/internal/rotation"
)

// TrackSecret makes clients follow the file at path, from which secret was read.
func TrackSecret(secret, path string) {
	rotation.Track(secret, func() (string, error) {
		text, err := Load(path)
		return strings.TrimSpace(string(text)), err
	})
}
