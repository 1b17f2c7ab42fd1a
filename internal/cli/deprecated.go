package cli

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/report"
	"github.com/holdfast-mq/holdfast/store"
	"github.com/holdfast-mq/holdfast/triage"
)

const redriveLimit = 1000

// newAsideRedrive does not set cobra's Deprecated, whose notice would go to stdout, among the JSON.
func newAsideRedrive(r *root, db *storeFlags) *cobra.Command {
	f := asideReplayFlags{verb: "redriven", replay: redrive}
	return f.command(r, db, redriveLimit, &cobra.Command{
		Use:    "redrive [ID…]",
		Short:  "Deprecated: use replay. Return messages one at a time, and stop at the first failure",
		Hidden: true,
	})
}

//nolint:staticcheck // the deprecated command has the effect of the deprecated function
func redrive(ctx context.Context, s store.SetAsides, p broker.Publisher, rows []store.Aside, o triage.AsideOptions) (string, triage.AsideOutcome, error) {
	id, done, err := triage.Redrive(ctx, confirmedAsides{s, rows}, p, triage.RedriveOptions{
		Queue: o.Queue, Moved: func(done triage.Redriven) { o.Moved(triage.AsideOutcome{Moved: done.Moved}) },
	})
	outcome := triage.AsideOutcome{Total: done.Total, Moved: done.Moved, Gone: done.Gone}
	if broker.OfOne(err) {
		outcome.Failed = 1
	}
	return id, outcome, err
}

// confirmedAsides lists only the rows that the operator has agreed to, and none that came later.
type confirmedAsides struct {
	store.SetAsides
	rows []store.Aside
}

func (c confirmedAsides) Asides(context.Context, store.AsideFilter) ([]store.Aside, error) {
	return c.rows, nil
}

func (f *doctorFlags) addSARIF(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.sarif, "sarif", "", "also write the result to `FILE`, as SARIF 2.1.0")
	cmd.Flags().Lookup("sarif").Hidden = true
	cmd.MarkFlagsMutuallyExclusive("watch", "sarif")
}

func (f *doctorFlags) writeSARIF(rep doctor.Report) error {
	return writeReport(f.sarif, func(w io.Writer) error {
		return report.SARIF(w, rep, thisVersion().Version) //nolint:staticcheck // the flag is deprecated, too
	})
}

// retiredChecks are ids that --skip accepts, with advice for --only. That refuses them,
// because a successor with another severity could let a CI job pass unnoticed.
var retiredChecks = map[string]string{
	"HF002": "use HF001", "HF021": "use HF022", "HF023": "use HF027", "HF024": "use HF027",
	"HF029": "leave it out", "HF036": "leave it out", "HF105": "leave it out",
}
