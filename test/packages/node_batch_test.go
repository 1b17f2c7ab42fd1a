//go:build unix

package packages

import (
	"slices"
	"strings"
	"testing"
)

func TestNodeWarnsIfAFailedMessagesRecordIsCommitted(t *testing.T) {
	onEachDatabase(t, node, func(_ *testing.T, s *service) {
		hidesItsCommit := func(client string) bool { return strings.HasPrefix(client, "prisma") }
		s.run("skipped_retries", slices.DeleteFunc(s.clients(), hidesItsCommit)...)
	})
}
