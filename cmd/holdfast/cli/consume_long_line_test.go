package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

type endlessLine struct{}

func (endlessLine) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

func TestConsume_fails_at_a_line_over_the_limit(t *testing.T) {
	t.Parallel()
	var out, errOut syncBuffer
	env := newFake(t).env
	env.Args = []string{"consume", "--stdio"}
	env.Stdin = io.MultiReader(strings.NewReader(`{"protocol":2,"queues":{"orders":{}}}`+"\n"), endlessLine{})
	env.Stdout = &out
	env.Stderr = &errOut
	if code := Run(t.Context(), env); code == cmdutil.ExitOK || !strings.Contains(errOut.String(), "a line of more than 256 MiB") {
		t.Errorf("exit code %d:\n%s", code, &errOut)
	}
}
