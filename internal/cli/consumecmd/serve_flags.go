package consumecmd

import (
	"github.com/spf13/pflag"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
)

// serveFlags say where the consumers report.
type serveFlags struct {
	url      string
	required bool
}

func (f *serveFlags) add(flags *pflag.FlagSet) {
	flags.StringVar(&f.url, "serve", "", "report to the console at this `URL`, where people can then pause the queue; default $HOLDFAST_SERVE_URL. The token is $HOLDFAST_SERVE_TOKEN")
	flags.BoolVar(&f.required, "serve-required", false, "start paused until serve has answered, so that no pause is missed while it is down")
}

func (f *serveFlags) config(r *cmdutil.Runtime) holdfast.ServeConfig {
	return holdfast.ServeConfig{URL: r.FlagOrEnv(f.url, cmdutil.Variables{"HOLDFAST_SERVE_URL"}), Token: r.Getenv("HOLDFAST_SERVE_TOKEN"), Required: f.required}
}
