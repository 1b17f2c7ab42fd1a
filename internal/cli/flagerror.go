package cli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var plainFlagName = regexp.MustCompile(`^[a-z_-]+$`)

// flagError replaces an error of the flag parser that may quote a secret, as for -broker=URL or -pSECRET.
func flagError(cmd *cobra.Command, err error) error {
	unknown, isUnknown := errors.AsType[*pflag.NotExistError](err)
	_, malformed := errors.AsType[*pflag.InvalidSyntaxError](err)
	switch {
	case strings.Contains(err.Error(), "://"):
		return fmt.Errorf("a flag has one dash instead of two, or does not take a URL: see %s --help", cmd.CommandPath())
	case malformed, isUnknown && (unknown.GetSpecifiedShortnames() != "" || !plainFlagName.MatchString(unknown.GetSpecifiedName())):
		return unknownFlag(cmd)
	}
	return err
}

func unknownFlag(cmd *cobra.Command) error {
	hint := ""
	if strings.Contains(cmd.Use, "FILTER") {
		hint = `. Filters have no negation. To search for a text that begins with a dash, put it in double quotes: '"-text"'`
	}
	return fmt.Errorf("unknown flag, not shown since it may contain a password. Write flags as --name=value: see %s --help%s", cmd.CommandPath(), hint)
}

// noneSkipped refuses arguments such as -test.orders. The flag parser drops them as flags of go test.
func noneSkipped(cmd *cobra.Command, args []string) error {
	for i := 0; i < len(args) && args[i] != "--" && !cmd.DisableFlagParsing; i++ {
		name, isFlag := strings.CutPrefix(args[i], "--")
		if f := cmd.Flags().Lookup(name); isFlag && f != nil && f.NoOptDefVal == "" {
			i++
		} else if strings.HasPrefix(args[i], "-test.") {
			return unknownFlag(cmd)
		}
	}
	return nil
}
