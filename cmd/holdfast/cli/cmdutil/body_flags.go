package cmdutil

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
)

// BodyFlags supply the body of a message that a command sends.
type BodyFlags struct {
	text, file string
	noun       string
	cmd        *cobra.Command
}

// Add registers --body and --file. noun is what the help and errors call the message.
func (f *BodyFlags) Add(cmd *cobra.Command, noun string) {
	f.cmd = cmd
	f.noun = noun
	cmd.Flags().StringVar(&f.text, "body", "", "the "+noun+" as `TEXT`")
	cmd.Flags().StringVar(&f.file, "file", "", "take the "+noun+" from this `FILE`; - is stdin, the default without a terminal")
	cmd.MarkFlagsMutuallyExclusive("body", "file")
}

// Read returns the body from --body, --file or stdin. If stdin is a terminal, it reads that only with --file -, because
// the command would otherwise seem to hang.
func (f *BodyFlags) Read(r *Runtime) (body []byte, err error) {
	switch {
	case f.cmd.Flags().Changed("body"):
		return []byte(f.text), nil
	case f.file != "" && f.file != "-":
		if body, err = inputfile.Bytes(f.file, inputfile.Body); err != nil {
			return nil, AsUsage(err)
		}
	case f.file == "" && r.StdinTerminal:
		return nil, Usagef("what is the %s? Give --body, --file, or the body on stdin (--file -)", f.noun)
	default:
		if body, err = inputfile.ReadAll(r.Stdin, inputfile.Body); err != nil {
			return nil, fmt.Errorf("reading the %s from stdin: %w", f.noun, err)
		}
	}
	if len(body) == 0 { // the program that should have written the file or the pipe may have failed
		return nil, Usagef("the %s is empty, so nothing was sent: if you mean that, give --body ''", f.noun)
	}
	return body, nil
}
