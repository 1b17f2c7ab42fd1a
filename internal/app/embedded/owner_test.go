package embedded

import (
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/driver/optional"
)

// A client may only say that its connection is closed, and a kill leaves the lock file as it was.
func TestOwner_that_was_killed_is_named(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := ownerProcess{dir: t.TempDir(), owner: lockOwner{PID: 4711, URL: "nats://" + listener.Addr().String(), Token: "token"}}
	content, err := json.Marshal(p.owner)
	if err := errors.Join(err, os.WriteFile(filepath.Join(p.dir, lockName), content, 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(p.Explain(optional.Unspecific), listener.Close()); err != nil {
		t.Errorf("while it runs: %v", err)
	}
	if ended, is := errors.AsType[*OwnerError](p.Explain(optional.Unspecific)); !is || !ended.Ended || ended.PID != 4711 {
		t.Errorf("after its end: %v", ended)
	}
}
