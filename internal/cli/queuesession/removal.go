package queuesession

import (
	"context"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
)

// ForRemoval returns the context of a command that removes messages, in which its flags select only what they spell exactly.
func (f *Location) ForRemoval(ctx context.Context) context.Context {
	f.exact = &filter.Exact{}
	return filter.WithExact(ctx, f.exact)
}

// NoteInexact says, once, if the filter for which the flags are shorthand selects more than the removal does.
func (f *Location) NoteInexact(r *cmdutil.Runtime, pick *Selector) {
	if f.exact == nil || f.exact.LeftOut() == 0 {
		return
	}
	s, _ := pick.Selection() // the scans have used it
	r.Warnf("this leaves %s that other commands select with these flags. A removal takes only exact spellings, and enters a list only with * or a position",
		textfmt.Count(f.exact.LeftOut(), "message"))
	r.Notef("  to include them, replace the flags with:   --filter %s", textfmt.ShellWord(string(FilterOf(s))))
	f.exact = nil
}
