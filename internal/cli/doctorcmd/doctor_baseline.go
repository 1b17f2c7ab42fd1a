package doctorcmd

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
)

// baselineFlags name a baseline: a file of findings that people have accepted, so that those no longer fail the doctor.
type baselineFlags struct {
	file  string // to read
	write string // to create
}

func (f *baselineFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.file, "baseline", "", "a JSON `FILE` of accepted findings, each with a reason, an owner and an expiry date")
	cmd.Flags().StringVar(&f.write, "write-baseline", "", "write the findings to a new `FILE`; fill in reasons and owners there")
}

// load returns nil without --baseline.
func (f *baselineFlags) load() (*doctor.Baseline, error) {
	if f.file == "" {
		return nil, nil
	}
	content, err := inputfile.Text(f.file, inputfile.Document)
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
	if f.write == "" {
		return nil
	}
	content, err := json.MarshalIndent(doctor.NewBaseline(rep, r.Now()), "", "  ")
	if err != nil {
		return err
	}
	file, err := os.OpenFile(f.write, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if errors.Is(err, fs.ErrExist) {
		return cmdutil.Usagef("--write-baseline: %s exists and stays as it is: name another file, and --baseline %s to take over what it accepts", f.write, f.write)
	}
	if err != nil {
		return cmdutil.AsUsage(err)
	}
	_, err = file.Write(append(content, '\n'))
	if err := errors.Join(err, file.Close()); err != nil {
		return err
	}
	r.Notef("%s to fill in: %s", textfmt.Count(len(rep.Findings), "reason"), f.write)
	return nil
}
