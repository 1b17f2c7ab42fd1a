package doctorcmd

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/report"
)

func (f *doctorFlags) addSARIF(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.sarif, "sarif", "", "also write the result to `FILE`, as SARIF 2.1.0")
	cmd.Flags().Lookup("sarif").Hidden = true
	cmd.MarkFlagsMutuallyExclusive("watch", "sarif")
}

func (f *doctorFlags) writeSARIF(rep doctor.Report, version string) error {
	return writeReport(f.sarif, func(w io.Writer) error {
		return report.SARIF(w, rep, version) //nolint:staticcheck // the flag is deprecated, too
	})
}

// retiredChecks are ids that --skip accepts, with advice for --only. That refuses them,
// because a successor with another severity could let a CI job pass unnoticed.
var retiredChecks = map[string]string{
	"HF002": "use HF001", "HF021": "use HF022", "HF023": "use HF027", "HF024": "use HF027",
	"HF029": "leave it out", "HF036": "leave it out", "HF105": "leave it out",
}
