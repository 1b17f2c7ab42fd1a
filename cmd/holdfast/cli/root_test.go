package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

func TestHelp_fits_one_screen(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	for _, args := range [][]string{{}, {"help"}, {"--help"}} {
		help := f.run(args...).out
		listed := strings.Join(regexp.MustCompile(`(?m)^  [a-z]+`).FindAllString(help, -1), "")
		if listed != "  demo  console  doctor  consume  serve  queue  parked  show  replay  discard" {
			t.Errorf("%q lists%s", args, listed)
		}
		if strings.Count(help, "\n") > 23 || regexp.MustCompile(`.{81}`).MatchString(help) {
			t.Errorf("%q does not fit:\n%s", args, help)
		}
	}
}

func TestHelp_for_all_and_completion_have_every_command(t *testing.T) {
	t.Parallel()
	f := newFake(t)
	help := f.run("help", "--all")
	completed := f.run("__complete", "")
	topics := f.run("__complete", "help", "")
	for _, cmd := range NewRoot(Env{}).Commands() {
		f.want(help, cmdutil.ExitOK, "\n  "+cmd.Name()+" ")
		f.want(completed, cmdutil.ExitOK, cmd.Name()+"\t")
		f.want(topics, cmdutil.ExitOK, cmd.Name()+"\t")
	}
}
