package doctorcmd

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
)

// baselineFlags name a baseline: a file of findings that people have accepted, so that those no longer fail the doctor.
type baselineFlags struct {
	readFrom string // --baseline
	writeTo  string // --write-baseline
}

func (f *baselineFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.readFrom, "baseline", "", "a JSON `FILE` of accepted findings, each with a reason, an owner and an expiry date")
	cmd.Flags().StringVar(&f.writeTo, "write-baseline", "", "write the findings to a new `FILE`; fill in reasons and owners there")
}

// load returns nil without --baseline.
func (f *baselineFlags) load() (*doctor.Baseline, error) {
	if f.readFrom == "" {
		return nil, nil
	}
	content, err := inputfile.Text(f.readFrom, inputfile.Document)
	if err != nil {
		return nil, cmdutil.AsUsage(err)
	}
	b, err := doctor.ParseBaseline(content)
	if err != nil {
		return nil, cmdutil.AsUsage(err)
	}
	return b, nil
}

// save writes the file of --write-baseline, if there is one. It does not overwrite a file, because people may have
// written their reasons into it.
func (f *baselineFlags) save(r *cmdutil.Runtime, rep doctor.Report) error {
	if f.writeTo == "" {
		return nil
	}
	content, err := json.MarshalIndent(doctor.NewBaseline(rep, r.Now()), "", "  ")
	if err != nil {
		return err
	}
	file, err := os.OpenFile(f.writeTo, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return cmdutil.Usagef("--write-baseline: %s exists and stays as it is: name another file, and --baseline %s to take over what it accepts", f.writeTo, f.writeTo)
	}
	if err != nil {
		return cmdutil.AsUsage(err)
	}
	_, err = file.Write(append(content, '\n'))
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	r.Notef("%s to fill in: %s", textfmt.Count(len(rep.Findings), "reason"), f.writeTo)
	return nil
}
