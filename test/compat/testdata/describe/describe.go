package main

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const describeFlag = "describe-commands"

// The test compiles this file into cmd/holdfast, because the help leaves out hidden commands and flags.
// Cobra passes the command to the completion of a global flag, so this needs no name from Holdfast's code.
func init() {
	pflag.String(describeFlag, "", "")
	owner := new(cobra.Command)
	owner.Flags().AddFlag(pflag.Lookup(describeFlag))
	err := owner.RegisterFlagCompletionFunc(describeFlag, func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		facts := map[string]string{}
		describeCommand(facts, cmd.Root().Name(), cmd.Root())
		cobra.CheckErr(json.NewEncoder(os.Stdout).Encode(facts))
		os.Exit(0)
		return nil, 0
	})
	cobra.CheckErr(err)
}

// describeCommand treats an alias as a command, so either may become the other.
func describeCommand(facts map[string]string, path string, cmd *cobra.Command) {
	facts["command "+path] = ""
	for n := range 4 {
		if cmd.ValidateArgs(slices.Repeat([]string{"1"}, n)) == nil {
			facts[fmt.Sprintf("command %s with %d arguments", path, n)] = ""
		}
	}
	describe := func(f *pflag.Flag) {
		if f.Name == describeFlag || f.Name == "help" {
			return
		}
		name := "flag " + path + " --" + f.Name
		facts[name] = fmt.Sprintf("%s %q", f.Value.Type(), f.DefValue)
		if f.NoOptDefVal != "" {
			facts[name] += ", alone " + f.NoOptDefVal
		}
		if f.Shorthand != "" {
			facts[name+" as -"+f.Shorthand] = ""
		}
		if f.Annotations[cobra.BashCompOneRequiredFlag] != nil {
			facts["command "+path] += "requires --" + f.Name + ";"
		}
	}
	cmd.InheritedFlags().VisitAll(describe)
	cmd.LocalFlags().VisitAll(describe)
	for _, alias := range []string{"accept-charge", "health-addr", "ladder", "newer-than", "watch"} { // pflag finds these, and does not list them
		if f := cmd.Flags().Lookup(alias); f != nil && f.Name != alias {
			renamed := *f
			renamed.Name = alias
			describe(&renamed)
		}
	}
	for _, sub := range cmd.Commands() {
		if sub.Name() == cobra.ShellCompRequestCmd {
			continue
		}
		for _, name := range append([]string{sub.Name()}, sub.Aliases...) {
			describeCommand(facts, path+" "+name, sub)
		}
	}
}
