package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// csvCommands print a list, and so take --output csv.
var csvCommands = []string{"parked", "peek", "try", "groups", "messages", "plan list", "plan show", "audit", "outbox list", "setaside list", "setaside reasons"}

// pathOf names a command without the program, as in "plan list".
func pathOf(cmd *cobra.Command) string {
	_, path, _ := strings.Cut(cmd.CommandPath(), " ")
	return path
}

// checkOutputFlag refuses an unknown --output, and csv for anything but a whole list.
func checkOutputFlag(cmd *cobra.Command, output string) error {
	switch {
	case output == cmdutil.OutputText, output == cmdutil.OutputJSON:
		return nil
	case output != cmdutil.OutputCSV: // %.8q quotes only the first 8 characters
		return fmt.Errorf("--output must be text or json, not %.8q; a list also takes csv", output)
	case !slices.Contains(csvCommands, pathOf(cmd)):
		return fmt.Errorf("--output csv is only for lists: %s", strings.Join(csvCommands, ", "))
	}
	for _, name := range []string{"next", "body", "wait", "bytes"} {
		if cmd.Flags().Changed(name) {
			return fmt.Errorf("--output csv writes a whole list, and takes no --%s", name)
		}
	}
	return nil
}
