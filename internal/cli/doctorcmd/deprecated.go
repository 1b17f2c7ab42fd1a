package doctorcmd

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/doctor/report"
)

// addSARIF registers the deprecated flag --sarif, which stays for existing scripts.
func (f *doctorFlags) addSARIF(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.sarifFile, "sarif", "", "also write the result to `FILE`, as SARIF 2.1.0")
	cmd.Flags().Lookup("sarif").Hidden = true
	cmd.MarkFlagsMutuallyExclusive("watch", "sarif")
}

func (f *doctorFlags) writeSARIF(rep doctor.Report, version string) error {
	return writeReport(f.sarifFile, func(w io.Writer) error {
		return report.SARIF(w, rep, version) //nolint:staticcheck // the flag is deprecated, too
	})
}

// retiredChecks maps the id of each check that no longer exists to advice. --skip accepts these ids, so that old
// scripts keep working. --only refuses them, and does not run a successor instead: with another severity, that could
// let a CI job pass unnoticed.
var retiredChecks = map[string]string{
	"HF002": "use HF001", "HF021": "use HF022", "HF023": "use HF027", "HF024": "use HF027",
	"HF029": "leave it out", "HF036": "leave it out", "HF105": "leave it out",
}
