// Command demo does what "holdfast demo" does. It lacks the other commands and their drivers, so it compiles much
// faster.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"syscall"

	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/demorun"
)

const exitUsage = 2

func main() {
	flags := demorun.AddFlags(pflag.CommandLine)
	pflag.Parse()
	if pflag.NArg() > 0 {
		_, holdfastCommand := suggestedCommands()
		fmt.Fprintf(os.Stderr, "demo: it takes only flags; %s has the other commands\n", holdfastCommand)
		os.Exit(exitUsage)
	}
	err := run(flags)
	if err == nil {
		return
	}
	fmt.Fprintln(os.Stderr, "demo:", err)
	if _, isUsage := errors.AsType[*demorun.UsageError](err); isUsage {
		os.Exit(exitUsage)
	}
	os.Exit(1)
}

func run(flags *demorun.Flags) error {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // catching it would undo nohup(1)
		signals = append(signals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), signals...)
	defer stop()
	signal.Ignore(syscall.SIGPIPE) // otherwise a closed pipe kills the demo before it removes its temporary folder

	stdout := int(os.Stdout.Fd())
	width, _, _ := term.GetSize(stdout) // 0 without a terminal
	demoCommand, holdfastCommand := suggestedCommands()
	return flags.Run(ctx, demorun.Env{
		Stdout: os.Stdout, Stderr: os.Stderr, StdoutTerminal: term.IsTerminal(stdout), Width: width,
		DemoCommand: demoCommand, HoldfastCommand: holdfastCommand,
	})
}

// suggestedCommands returns the commands with which the user should start the demo and holdfast next. If this program
// was built with the Makefile's flags, both commands use scripts/run, which passes the same flags. With other flags, Go
// would compile everything again.
func suggestedCommands() (demo, holdfast string) {
	makefileFlag := debug.BuildSetting{Key: "-gcflags", Value: "all=-dwarf=false"}
	if build, ok := debug.ReadBuildInfo(); ok && slices.Contains(build.Settings, makefileFlag) {
		return "scripts/run demo", "scripts/run holdfast"
	}
	return demorun.ProgramName("./cmd/holdfast/demo"), "go run ./cmd/holdfast"
}
