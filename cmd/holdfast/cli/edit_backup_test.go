package cli

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/message/sensitive"
)

func (f *fake) parkPayment(id string) {
	f.park("orders.parked", id, func(_ *broker.Capture, m *broker.Message) {
		m.Body = []byte(`{"cents":250}`)
		m.Headers["tenant"] = "acme"
	})
}

func (f *fake) backups() []string {
	found, _ := filepath.Glob(filepath.Join(f.env.StateFolder, "*.jsonl")) // the pattern is valid
	return found
}

var editsOnTheBroker = []string{
	"replay orders --set body.cents=0", "replay orders --remove-header tenant",
	"edit orders #1 --set body.cents=0", "edit orders #1 --set-header tenant=other",
}

func TestAnEditWithoutAStoreSavesTheOriginals(t *testing.T) {
	t.Parallel()
	for _, line := range editsOnTheBroker {
		f := newFake(t)
		f.parkPayment("a")
		f.want(f.run(strings.Fields(line+" --dry-run")...), cmdutil.ExitOK)
		r := f.run(strings.Fields(line)...)
		files := f.backups()
		if len(files) != 1 {
			t.Fatalf("%s has saved %v: %+v", line, files, r)
		}
		f.want(r, cmdutil.ExitOK, "holdfast import ", files[0])
		f.wantDepth("orders.parked", 0)
		if info, err := os.Stat(files[0]); err != nil || (info.Mode().Perm() != 0o600 && runtime.GOOS != "windows") {
			t.Errorf("%v, %v", info, err)
		}
		f.want(f.run("import", files[0]), cmdutil.ExitOK, "imported 1 of 1")
		if m := f.Messages("orders.parked")[0].Message; string(m.Body) != `{"cents":250}` || m.Headers["tenant"] != "acme" {
			t.Errorf("%s: the import has put back %+v", line, m)
		}
	}
}

func TestOnlyAnEditNeedsRoomForItsOriginals(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkPayment("a")
	f.env.StateFolder = filepath.Join(f.env.StateFolder, "file")
	if err := os.WriteFile(f.env.StateFolder, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, line := range editsOnTheBroker {
		f.want(f.run(strings.Fields(line)...), cmdutil.ExitIncomplete, "cannot be saved", "XDG_STATE_HOME")
		f.wantDepth("orders.parked", 1)
		f.wantDepth("orders", 0)
	}
	f.want(f.run("replay", "orders"), cmdutil.ExitOK, "replayed 1,")
}

func TestAnEditSavesNoSensitiveMessage(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.park("orders.parked", "invitation", func(c *broker.Capture, m *broker.Message) {
		m.Body = []byte(`{"cents":1}`)
		sensitive.Mark(c, "")
	})
	for _, line := range editsOnTheBroker {
		f.run(strings.Fields(line)...)
	}
	f.wantDepth("orders.parked", 1)
	if files := f.backups(); len(files) > 0 {
		t.Errorf("it is saved in %v", files)
	}
}
