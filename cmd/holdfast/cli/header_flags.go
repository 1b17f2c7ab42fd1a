package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/connection/settings"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// headerFlags let users describe the dead letters that their own retry code writes. Each flag says where that code
// records one fact, such as the error.
var headerFlags = []struct {
	name, variable, usage string
	check                 func(string) error                // validates one value
	list                  func(*dlqformat.Custom) *[]string // the field that collects the values
}{
	{
		"error-header", "HOLDFAST_ERROR_HEADER", "`NAME` of the header, or body.FIELD, in which your own code records the error",
		dlqformat.CheckName, func(c *dlqformat.Custom) *[]string { return &c.Error },
	},
	{
		"origin-header", "HOLDFAST_ORIGIN_HEADER", "`NAME` of the header, or body.FIELD, in which your own code records the queue in which a message failed",
		dlqformat.CheckName, func(c *dlqformat.Custom) *[]string { return &c.Origin },
	},
	{
		"counter-header", "HOLDFAST_COUNTER_HEADER", "`NAME` of the header in which your own code records its count of retries",
		dlqformat.CheckName, func(c *dlqformat.Custom) *[]string { return &c.Counter },
	},
	{
		"payload-field", "HOLDFAST_PAYLOAD_FIELD", "the `body.FIELD` of your own JSON wrapper that a replay sends, or body for all of it",
		dlqformat.CheckPayload, func(c *dlqformat.Custom) *[]string { return &c.Payload },
	},
}

// addHeaderFlags adds the headerFlags to the commands that read or replay dead letters.
func addHeaderFlags(root *cobra.Command) {
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "console", "parked", "replay", "peek", "show", "try", "edit", "answer", "resume", "discard", "export", "import", "serve", "messages", "plan":
			for _, f := range headerFlags {
				cmd.PersistentFlags().StringArray(f.name, nil, f.usage+" (repeatable); default $"+f.variable)
			}
		}
	}
}

// readHeaderFlags reads the headerFlags, or else their environment variables, into r.Formats. It also adds the headers
// and the schema registries in the file of HOLDFAST_CONFIG.
func readHeaderFlags(cmd *cobra.Command, r *cmdutil.Runtime) error {
	var custom dlqformat.Custom
	for _, f := range headerFlags {
		given, _ := cmd.Flags().GetStringArray(f.name) // empty if cmd lacks the flag; the variable still applies
		names := r.FlagOrEnv(strings.Join(given, ","), cmdutil.Variables{f.variable})
		if names == "" {
			continue
		}
		for name := range strings.SplitSeq(names, ",") {
			name = strings.TrimSpace(name)
			if err := f.check(name); err != nil {
				return cmdutil.Usagef("--%s or %s: %w", f.name, f.variable, err)
			}
			list := f.list(&custom)
			*list = append(*list, name)
		}
	}
	config := app.ConfigIn(&settings.File{Name: r.FlagOrEnv("", cmdutil.ConfigVariables), Getenv: r.Getenv})
	registries := config.Registries(r.FlagOrEnv(r.BrokerURL, cmdutil.BrokerVariables))
	r.Formats = content.WithBrokerRegistries(r.Formats.WithHeaders(custom).WithHeaders(config.Headers), registries)
	return nil
}
