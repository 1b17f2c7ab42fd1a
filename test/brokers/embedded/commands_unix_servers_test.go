//go:build servers && unix

package embedded

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestCommands_name_the_owner_whose_disk_is_full(t *testing.T) {
	s := newSite(t)
	owner := startProcess(t, "listen with small files", s.data)
	owner.Line()
	s.publish("one")
	name := processName(owner.PID())
	must(t, os.WriteFile(filepath.Join(s.dir, "body"), make([]byte, 60_000), 0o600))
	s.Run(testenv.ExitIncomplete, []string{"publish", "--queue", shopQueue, "--file", "body"}, name, "make room")
	s.Run(testenv.ExitIncomplete, []string{"publish", "--exchange", "shop", "--key", "shop.order", "--file", "body"}, name, "make room")
	s.Run(testenv.ExitIncomplete, []string{"doctor"}, name, "Make room on its disk", "!nats-server", "!Tell whoever")
	owner.End()
	s.publish("two")
	s.Start(consumeArgs("true")...)
	s.await("seen", "one", "two")
}
