package demorun

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/simulation/demo"
)

// demoRun is one run of the command.
type demoRun struct {
	Env
	flags *Flags
	dir   string

	console, queuePage string // their URLs, with --keep
}

func (s *demoRun) config(store *failures.Store) demo.Config {
	cfg := demo.Config{Orders: s.flags.orders, Ledger: demo.LedgerIn(s.dir), Store: store, ConsoleURL: s.console, Pace: demo.ScriptPace(), OnStep: s.printLine}
	if s.StdoutTerminal && !s.flags.json {
		cfg.Pace = demo.InteractivePace()
		cfg.OnExample = s.printLine
	}
	return cfg
}

func (s *demoRun) run(ctx context.Context, play *demo.Demo) error {
	result, err := play.Run(ctx)
	switch {
	case err != nil && ctx.Err() != nil:
		return s.stoppedError()
	case err != nil:
		return err
	}
	sights, err := play.ExampleIDs(context.WithoutCancel(ctx))
	if err != nil {
		return err
	}
	if err := s.report(result, s.nextSteps(sights)); err != nil {
		return err
	}
	if why := result.Problem(); why != "" {
		return errors.New(why)
	}
	if s.flags.keep {
		return play.KeepRunning(ctx, s.printLine)
	}
	return nil
}

func (s *demoRun) stoppedError() error {
	if s.flags.dir != "" {
		return errors.New("stopped before the end; run the same command again to continue")
	}
	return errors.New("stopped before the end")
}

func (s *demoRun) report(r demo.Result, next string) error {
	if s.flags.json {
		if err := json.NewEncoder(s.Stdout).Encode(r); err != nil {
			return err
		}
		if s.flags.keep {
			fmt.Fprintln(s.Stderr, strings.TrimSpace(next))
		}
		return nil
	}
	_, err := fmt.Fprintf(s.Stdout, "\n%s\n%s", r.Report(s.Width), next)
	return err
}

func (s *demoRun) printLine(l string) {
	if s.flags.json {
		return
	}
	fmt.Fprintln(s.Stdout, l)
}

// nextSteps suggests commands that can be pasted as they are.
func (s *demoRun) nextSteps(in demo.ExampleIDs) string {
	switch {
	case s.flags.keep:
		return "The service and the store's server run until Ctrl-C.\nOpen the console: " + s.queuePage +
			"\nIts charts begin with a staged hour. The rest has really happened.\nOr, in another terminal:\n\n" +
			s.browseSuggestions(in) + s.replaySuggestions(in)
	case s.flags.dir != "":
		return "The folder is kept. To look into its failure store:\n\n" + s.browseSuggestions(in)
	default:
		return "Next:\n\n" +
			formatCommands(s.DemoCommand+" --keep", "keeps running, with the web console", s.HoldfastCommand+" consume --help", "the sidecar, for a service in any language",
				s.HoldfastCommand+" console --help", "the dead letters that your broker has today")
	}
}

// browseSuggestions lists the commands that only read.
func (s *demoRun) browseSuggestions(in demo.ExampleIDs) string {
	me := s.HoldfastCommand
	pairs := []string{
		"export HOLDFAST_STORE=" + textfmt.ShellWord(demo.StoreIn(s.dir)), "",
		"export HOLDFAST_BROKER=" + textfmt.ShellWord("embedded:"+demo.BrokerIn(s.dir)), "",
		me + " groups state:all", "what has failed, in groups",
	}
	if in.Plan != 0 {
		pairs = append(pairs,
			me+" messages state:all "+in.Order, "find an order",
			fmt.Sprint(me, " show ", in.Message), "everything about it",
			fmt.Sprint(me, " plan show ", in.Plan), "the plan that came too early")
	}
	return formatCommands(append(pairs, me+" audit", "who did what, and why")...)
}

// replaySuggestions lists the commands that replay the orders that the decoder can read now.
func (s *demoRun) replaySuggestions(in demo.ExampleIDs) string {
	if in.ReplayableGroup == "" {
		return ""
	}
	return "\nThe decoder is fixed now, too. Replay the orders whose amount is text:\n\n" + formatCommands(
		s.HoldfastCommand+" replay group:"+in.ReplayableGroup+" --malformed --why 'the decoder is fixed' --wait", "")
}

// formatCommands aligns pairs of a command and its comment.
func formatCommands(pairs ...string) string {
	width := 0
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			width = max(width, len(pairs[i]))
		}
	}
	var b strings.Builder
	for i := 0; i < len(pairs); i += 2 {
		line := "  " + pairs[i]
		if pairs[i+1] != "" {
			line = render.Pad(line, width+2) + "  # " + pairs[i+1]
		}
		b.WriteString(line + "\n")
	}
	return b.String()
}

// builtByGoRun matches a path in Go's temporary folder or in its build cache, wherever GOCACHE points.
var builtByGoRun = regexp.MustCompile(`/go-build|/[0-9a-f]{64}-d/`)

// ProgramName returns the command with which the user started this program, whose source is in folder.
func ProgramName(folder string) string {
	if builtByGoRun.MatchString(filepath.ToSlash(os.Args[0])) {
		return "go run " + folder
	}
	return textfmt.ShellWord(nameOnPath(os.Args[0]))
}

// nameOnPath drops the folder if the bare name starts the same program. Packages for Python and Node put a launcher on
// the PATH, which runs the binary in their own folder.
func nameOnPath(program string) string {
	name := strings.TrimSuffix(filepath.Base(program), ".exe")
	found, err := exec.LookPath(name)
	if err == nil && (isSameFile(found, program) || inPackage.MatchString(filepath.ToSlash(program))) {
		return name
	}
	return program
}

var inPackage = regexp.MustCompile(`/(holdfast_mq|node_modules)/`)

func isSameFile(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return errFirst == nil && errSecond == nil && os.SameFile(first, second)
}
