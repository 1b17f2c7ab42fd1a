package cmdutil

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-mq/holdfast/internal/operations/patch"
)

// PatchFlags collects the flags that change single fields of the messages that a replay sends. Each element is one line
// of a [patch.Patch], such as "set body.qty=1". They apply in the order of the command line.
type PatchFlags []string

// PatchFlagNames are the flags of [PatchFlags].
var PatchFlagNames = []string{"set", "remove", "rename", "convert", "move"}

// Add registers the flags.
func (f *PatchFlags) Add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.Var(patchFlag{f, "set"}, "set", "set `FIELD=VALUE` in each copy, such as body.currency=EUR or header.tenant=acme (repeatable); the field keeps its type, unless you write FIELD:=JSON")
	flags.Var(patchFlag{f, "remove"}, "remove", "remove this `FIELD` from each copy, such as body.debug (repeatable)")
	flags.Var(patchFlag{f, "rename"}, "rename", "rename a field in each copy, as `FIELD=NAME`, such as body.zip=postcode (repeatable)")
	flags.Var(patchFlag{f, "convert"}, "convert", "convert a field in each copy to a number, text or boolean, as `FIELD=TYPE`, such as body.qty=number (repeatable)")
	flags.Var(patchFlag{f, "move"}, "move", "move a field in each copy, as `FIELD=FIELD`, such as body.zip=body.address.zip (repeatable)")
}

// Parse returns the patch, or a usage error for a change that cannot be read.
func (f PatchFlags) Parse() (patch.Patch, error) {
	p, err := patch.Parse(f)
	if err != nil {
		return nil, AsUsage(err)
	}
	return p, nil
}

// Args returns the changes as command-line arguments.
func (f PatchFlags) Args() (args []string) {
	for _, line := range f {
		verb, rest, _ := strings.Cut(line, " ")
		args = append(args, FlagArgs(verb, rest)...)
	}
	return args
}

// patchFlag is the pflag.Value of one of these flags. All of them append to the same list, which keeps their order.
type patchFlag struct {
	lines *PatchFlags
	verb  string
}

func (f patchFlag) Set(text string) error {
	*f.lines = append(*f.lines, f.verb+" "+text)
	return nil
}

func (patchFlag) String() string { return "" }

func (patchFlag) Type() string { return "stringArray" }
