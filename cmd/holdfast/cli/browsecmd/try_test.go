package browsecmd

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestTry_counts_headers_towards_its_bound(t *testing.T) {
	env := cmdutil.Env{Getenv: func(string) string { return "" }}
	s := trySample{Runtime: &cmdutil.Runtime{Printer: cmdutil.Printer{Env: env}}, bytes: maxTryBytes - 30<<10}
	load := func() (*broker.Stored, error) {
		return &broker.Stored{Message: &broker.Message{Headers: map[string]any{"trace": strings.Repeat("x", 20<<10)}}}, nil
	}
	if err := s.add(0, load); err != nil {
		t.Fatal(err)
	}
	if err := s.add(1, load); err == nil || !strings.Contains(err.Error(), "--limit 1") {
		t.Errorf("the second message gives %v", err)
	}
}
