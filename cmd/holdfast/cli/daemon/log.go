package daemon

import (
	"fmt"
	"io"
	"log/slog"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// LogFlags configure the log of a long-running command.
type LogFlags struct {
	format string
	level  string
	cmd    *cobra.Command

	// Terminal makes the log that is used if stderr is a terminal and --log is not given. It may be nil.
	Terminal func(io.Writer, *slog.HandlerOptions) slog.Handler

	// Text wraps the handler for --log text. It may be nil.
	Text func(slog.Handler) slog.Handler
}

// Add registers --log and --log-level.
func (f *LogFlags) Add(cmd *cobra.Command) {
	f.cmd = cmd
	usage := "text or json: the form of the log on stderr"
	if f.Terminal != nil {
		usage += "; without this flag, a terminal gets short lines"
	}
	cmd.Flags().StringVar(&f.format, "log", cmdutil.OutputText, usage)
	cmd.Flags().StringVar(&f.level, "log-level", "info", "debug, info, warn or error")
}

// Logger returns a logger that writes to stderr.
func (f *LogFlags) Logger(r *cmdutil.Runtime) (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(f.level)); err != nil {
		return nil, cmdutil.Usagef("--log-level must be debug, info, warn or error, not %q", f.level)
	}
	options := &slog.HandlerOptions{Level: level, ReplaceAttr: func(groups []string, a slog.Attr) slog.Attr {
		// The library's errors name Go fields, where the command's user needs flags. A handler's error stays as it is.
		err, isError := a.Value.Any().(error)
		isLibraryError := isError && broker.HasClass(err)
		if isLibraryError {
			a.Value = slog.AnyValue(cmdutil.NameFlags(f.cmd, err))
		}
		return timeInUTC(groups, WithoutCredentials(groups, a))
	}}
	if f.Terminal != nil && r.StderrTerminal && !f.cmd.Flags().Changed("log") {
		return slog.New(f.Terminal(r.Stderr, options)), nil
	}
	switch f.format {
	case cmdutil.OutputText:
		if f.Text != nil {
			return slog.New(f.Text(slog.NewTextHandler(r.Stderr, options))), nil
		}
		return slog.New(slog.NewTextHandler(r.Stderr, options)), nil
	case cmdutil.OutputJSON:
		return slog.New(slog.NewJSONHandler(textfmt.TerminalJSON(r.Stderr), options)), nil
	default:
		return nil, cmdutil.Usagef("--log must be text or json, not %q", f.format)
	}
}

// CaptureOutput makes logger the default. With --log json, it also redirects the command's other output into the log,
// so that each line is JSON. The command must then pass its result through logError, which logs an error and returns
// one that only sets the exit code.
func (f *LogFlags) CaptureOutput(r *cmdutil.Runtime, logger *slog.Logger) (logError func(error) error) {
	if r.SetDefaultLogger != nil {
		r.SetDefaultLogger(logger) // producers and the embedded broker use the default
	}
	if f.format != cmdutil.OutputJSON {
		return func(err error) error { return err }
	}
	if !r.JSON() { // otherwise stdout is JSON already
		r.Stdout = slog.NewLogLogger(logger.Handler(), slog.LevelInfo).Writer()
	}
	r.Stderr = slog.NewLogLogger(logger.Handler(), slog.LevelWarn).Writer()
	return func(err error) error {
		if err == nil {
			return nil
		}
		cmdutil.PrintError(slog.NewLogLogger(logger.Handler(), slog.LevelError).Writer(), cmdutil.NameFlags(f.cmd, err))
		return cmdutil.WithExitCode("", cmdutil.CommandExitCode(err))
	}
}

func timeInUTC(groups []string, a slog.Attr) slog.Attr {
	if len(groups) == 0 && a.Key == slog.TimeKey {
		return slog.Time(a.Key, a.Value.Time().UTC())
	}
	return a
}

// WithoutCredentials masks passwords and tokens in an attribute that is an error. It fits
// [slog.HandlerOptions.ReplaceAttr].
func WithoutCredentials(_ []string, a slog.Attr) slog.Attr {
	if err, is := a.Value.Any().(error); is {
		a.Value = slog.StringValue(textfmt.WithoutCredentials(fmt.Sprint(err)))
	}
	return a
}
