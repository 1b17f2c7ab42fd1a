package cmdutil

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/timetext"
	"github.com/holdfast-mq/holdfast/internal/consumer/defaults"
)

// DefaultListLimit is the default --limit of listings such as holdfast parked. That command fetches each message with
// its body, so it reads all of a long queue only if the user asks for that.
const DefaultListLimit = 10_000

// NoArgs rejects all arguments. Unlike cobra.NoArgs it does not quote them: one may be a URL with a
// password.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("%s takes only flags: see %s --help", cmd.CommandPath(), cmd.CommandPath())
	}
	return nil
}

// AddWhy registers --why.
func AddWhy(cmd *cobra.Command, why *string) {
	cmd.Flags().StringVar(why, "why", "", "your `REASON`, for the audit log")
}

// FlagArgs returns --name and the shell-quoted value, for each value that is not empty. Commands build the command
// lines that they suggest from it.
func FlagArgs(name string, values ...string) (words []string) {
	for _, v := range values {
		if v != "" {
			words = append(words, "--"+name, textfmt.ShellWord(v))
		}
	}
	return words
}

// AddTimeout registers --timeout for a command that polls a broker.
func AddTimeout(cmd *cobra.Command, timeout *time.Duration) {
	cmd.Flags().DurationVar(timeout, "timeout", app.DefaultTimeout, "how long one poll may take; a broker with many queues needs more")
}

// ParseBackoff parses the value of --backoff, a list of delays between attempts. An empty text gives the default
// schedule. Messages whose sender waits for a reply have a default of their own, which forRequests selects.
func ParseBackoff(text string, forRequests bool) ([]time.Duration, error) {
	switch strings.TrimSpace(text) {
	case "":
		if forRequests {
			return holdfast.RequestPolicy().Ladder, nil
		}
		return defaults.Backoff(), nil
	case "none":
		return holdfast.NoRetry, nil
	}
	var delays []time.Duration
	for i, entry := range strings.Split(text, ",") {
		d, err := timetext.Duration(strings.TrimSpace(entry))
		if err != nil {
			return nil, Usagef("--backoff: delay %d is not a duration: write it as 1s,10s,30s,90s, or none", i+1)
		}
		delays = append(delays, d)
	}
	return delays, nil
}

// FormatBackoff writes the backoff schedule of p as a value of --backoff. It uses seconds, because 90s is easier to
// read than 1m30s.
func FormatBackoff(p holdfast.Policy) string {
	delays := make([]string, len(p.Ladder))
	for i, d := range p.Ladder {
		delays[i] = fmt.Sprintf("%gs", d.Seconds())
	}
	return strings.Join(delays, ",")
}
