package demorun

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/simulation/demo"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// demoRun is one run of the demo. It plays the scenario, a sample shop with failing orders, and prints its steps, its
// result and the commands to try next.
type demoRun struct {
	Env
	flags *Flags
	dir   string // has the demo's broker and its database of failed messages

	consoleURL, queuePageURL string // of the web console; empty without --keep
}

// config returns the settings of the scenario. store is the database into which its failed messages go.
func (d *demoRun) config(store *failures.Store) demo.Config {
	cfg := demo.Config{Orders: d.flags.orders, Ledger: demo.LedgerIn(d.dir), Store: store, ConsoleURL: d.consoleURL, Pace: demo.ScriptPace(), OnStep: d.printLine}
	if d.StdoutTerminal && !d.flags.json { // a person is watching
		cfg.Pace = demo.InteractivePace()
		cfg.OnExample = d.printLine
	}
	return cfg
}

func (d *demoRun) run(ctx context.Context, scenario *demo.Demo) error {
	result, err := scenario.Run(ctx)
	switch {
	case err != nil && ctx.Err() != nil:
		return d.stoppedError()
	case err != nil:
		return err
	}
	examples, err := scenario.ExampleIDs(context.WithoutCancel(ctx)) // report a complete run even after Ctrl-C
	if err != nil {
		return err
	}
	if err := d.report(result, d.nextSteps(examples)); err != nil {
		return err
	}
	if why := result.Problem(); why != "" {
		return errors.New(why)
	}
	if d.flags.keep {
		return scenario.KeepRunning(ctx, d.printLine)
	}
	return nil
}

func (d *demoRun) stoppedError() error {
	if d.flags.dir != "" {
		return errors.New("stopped before the end; run the same command again to continue")
	}
	return errors.New("stopped before the end")
}

// report prints the result and the suggested commands. With --json, stdout has only the result.
func (d *demoRun) report(result demo.Result, nextSteps string) error {
	if d.flags.json {
		if err := json.NewEncoder(d.Stdout).Encode(result); err != nil {
			return err
		}
		if d.flags.keep {
			fmt.Fprintln(d.Stderr, strings.TrimSpace(nextSteps))
		}
		return nil
	}
	_, err := fmt.Fprintf(d.Stdout, "\n%s\n%s", result.Report(d.Width), nextSteps)
	return err
}

func (d *demoRun) printLine(line string) {
	if d.flags.json {
		return
	}
	fmt.Fprintln(d.Stdout, line)
}

// nextSteps suggests commands that can be pasted as they are.
func (d *demoRun) nextSteps(examples demo.ExampleIDs) string {
	switch {
	case d.flags.keep:
		return "The service and the store's server run until Ctrl-C.\nOpen the console: " + d.queuePageURL +
			"\nIts charts begin with a staged hour. The rest has really happened.\nOr, in another terminal:\n\n" +
			d.browseSuggestions(examples) + d.replaySuggestions(examples)
	case d.flags.dir != "":
		return "The folder is kept. To look into its failure store:\n\n" + d.browseSuggestions(examples)
	default:
		return "Next:\n\n" +
			formatCommands(
				d.DemoCommand+" --keep", "keeps running, with the web console",
				d.HoldfastCommand+" consume --help", "the sidecar, for a service in any language",
				d.HoldfastCommand+" console --help", "the dead letters that your broker has today")
	}
}

// browseSuggestions lists the commands that only read.
func (d *demoRun) browseSuggestions(examples demo.ExampleIDs) string {
	program := d.HoldfastCommand
	pairs := []string{
		"export HOLDFAST_STORE=" + textfmt.ShellWord(demo.StoreIn(d.dir)), "",
		"export HOLDFAST_BROKER=" + textfmt.ShellWord("embedded:"+demo.BrokerIn(d.dir)), "",
		program + " groups state:all", "what has failed, in groups",
	}
	if examples.Plan != 0 { // the scenario has made a plan, which is a replay from the store
		pairs = append(pairs,
			program+" messages state:all "+examples.Order, "find an order",
			fmt.Sprint(program, " show ", examples.Message), "everything about it",
			fmt.Sprint(program, " plan show ", examples.Plan), "the plan that came too early")
	}
	return formatCommands(append(pairs, program+" audit", "who did what, and why")...)
}

// replaySuggestions suggests a replay of the orders that failed as malformed, and that the sample service can decode by
// now.
func (d *demoRun) replaySuggestions(examples demo.ExampleIDs) string {
	if examples.ReplayableGroup == "" {
		return ""
	}
	return "\nThe decoder is fixed now, too. Replay the orders whose amount is text:\n\n" + formatCommands(
		d.HoldfastCommand+" replay group:"+examples.ReplayableGroup+" --malformed --why 'the decoder is fixed' --wait", "")
}

// formatCommands writes command lines with aligned comments. pairs alternates between a command and its comment, which
// may be empty.
func formatCommands(pairs ...string) string {
	width := 0
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			width = max(width, len(pairs[i]))
		}
	}
	var b strings.Builder
	for i := 0; i < len(pairs); i += 2 {
		line, comment := pairs[i], pairs[i+1]
		if comment != "" {
			line = render.Pad(line, width) + "  # " + comment
		}
		b.WriteString("  " + line + "\n")
	}
	return b.String()
}
