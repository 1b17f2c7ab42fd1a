package cli

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestImport(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(3)
	path := filepath.Join(t.TempDir(), "orders.jsonl")
	f.want(f.run("export", "orders", "--file", path, "--remove"), cmdutil.ExitOK, "exported 3")
	f.want(f.run("import", path, "--dry-run"), cmdutil.ExitOK, "orders.parked: putting back 3 messages", "dry run: would import 3 of 3 lines")
	f.wantDepth("orders.parked", 0)
	f.want(f.run("import", path), cmdutil.ExitOK, "imported 3 of 3 lines, already there 0, bad 0")
	f.want(f.run("import", path, "--output", "json"), cmdutil.ExitOK, `"verb":"imported"`, `"moved":0,"there":3`)
	f.wantDepth("orders.parked", 3)
	f.want(f.run("show", "orders", "capture-02"), cmdutil.ExitOK, "exhausted")
	if err := os.WriteFile(path, []byte("half a li"), 0o600); err != nil {
		t.Fatal(err)
	}
	f.want(f.run("import", path), cmdutil.ExitIncomplete, "line 1: ", "1 line could not be put back")
	f.want(f.run("import", filepath.Join(path, "no")), cmdutil.ExitUsage)
	f.want(f.run("import"), cmdutil.ExitUsage, "import needs the name of one file")
	f.terminal()
	f.want(f.run("export", "orders", "--file", path+".2", "--remove", "--yes"), cmdutil.ExitOK)
	f.want(f.runWith("n\n", "import", path+".2"), cmdutil.ExitIncomplete, "Import 3 messages? [y/N]", "nothing was done")
	f.wantDepth("orders.parked", 0)
}

func TestImport_asks_before_browsing_with_side_effects(t *testing.T) {
	t.Parallel()
	f, looks := newFakeWithSharedDLQ(t), 0
	f.parkMany(1)
	dead, own := filepath.Join(t.TempDir(), "dead.jsonl"), filepath.Join(t.TempDir(), "own.jsonl")
	f.want(f.run("export", "a", "--from", "orders.dlq", "--file", dead, "--remove"), cmdutil.ExitOK)
	f.want(f.run("export", "orders", "--file", own), cmdutil.ExitOK)
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return scanCountingBroker{sideEffectBroker{Broker: f.Peer(), depth: broker.Depth{Charge: "a look is counted"}}, &looks}, nil
	}
	f.want(f.run("import", dead, "--dry-run"), cmdutil.ExitUsage, "a look is counted", "give --allow-side-effects")
	if looks > 0 {
		t.Errorf("%d looks without consent", looks)
	}
	f.want(f.run("import", dead, "--allow-side-effects"), cmdutil.ExitOK, "imported 2")
	f.want(f.run("import", own), cmdutil.ExitOK, "already there 1")
}

func TestImport_asks_for_each_queue(t *testing.T) {
	t.Parallel()
	f := newFakeWithSharedDLQ(t)
	f.DeclareQueue("other.dlq")
	f.park("other.dlq", "other", func(c *broker.Capture, _ *broker.Message) { c.Origin.Queue = "a" })
	var lines []byte
	for _, queue := range []string{"orders.dlq", "other.dlq"} {
		path := filepath.Join(t.TempDir(), "one.jsonl")
		f.want(f.run("export", "--from", queue, "--file", path), cmdutil.ExitOK)
		more, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, more...)
	}
	both := filepath.Join(t.TempDir(), "both.jsonl")
	if err := os.WriteFile(both, lines, 0o600); err != nil {
		t.Fatal(err)
	}
	f.env.Open = func(context.Context, app.Config) (app.Broker, error) {
		return sideEffectBroker{Broker: f.Peer(), depth: broker.Depth{Charge: "a look is counted"}}, nil
	}
	f.env.StdinTerminal = true
	f.want(f.runWith("y\n", "import", both), cmdutil.ExitIncomplete, "other.dlq has a side effect", "nothing was done")
}

// As in: holdfast import <(zcat orders.jsonl.gz).
func TestImport_reads_a_pipe(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	f.parkMany(1)
	out, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	fmt.Fprintln(in, `{"type":"message","queue":"orders.parked","size":1,"body":"Yg=="}`)
	in.Close()
	f.want(f.run("import", fmt.Sprint("/dev/fd/", out.Fd())), cmdutil.ExitOK, "imported 1 of 1")
	f.wantDepth("orders.parked", 2)
}
