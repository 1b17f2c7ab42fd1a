package cli

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// version is set by -ldflags "-X …/cmd/holdfast/cli.version=…". If it is empty, buildVersion uses the module's version,
// which `go install` records.
var version = ""

type versionLine struct {
	Version string `json:"version"`
	Commit  string `json:"commit"`
	Go      string `json:"go"`
}

func newVersion(r *cmdutil.Runtime) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version, the commit and the Go version",
		Args:  cmdutil.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			v := buildVersion()
			if r.JSON() {
				return r.EmitJSON(v)
			}
			_, err := fmt.Fprintf(r.Stdout, "holdfast %s, commit %s, %s\n", v.Version, v.Commit, v.Go)
			return err
		},
	}
}

// addVersionFlag adds --version. Without a command, holdfast then prints its version if that flag is given, and its
// help otherwise.
func addVersionFlag(root *cobra.Command, r *cmdutil.Runtime) {
	asked := root.Flags().Bool("version", false, "print the version")
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *asked {
			return newVersion(r).RunE(cmd, args)
		}
		return cmd.Help()
	}
}

func buildVersion() versionLine {
	v := versionLine{Version: version, Commit: "unknown", Go: runtime.Version()}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return v
	}
	if v.Version == "" {
		v.Version = info.Main.Version
	}
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			v.Commit = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			v.Commit += " with changes"
		}
	}
	return v
}
