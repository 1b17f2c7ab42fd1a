package queuesession

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
)

// Notice is one line for the user, on stderr.
type Notice struct {
	Text      string
	IsWarning bool
}

// Notices are what a decision has to tell the user, in order. Print them before acting on that decision, and also if it
// has failed.
type Notices []Notice

// Notef adds a note.
func (n *Notices) Notef(format string, args ...any) {
	*n = append(*n, Notice{Text: fmt.Sprintf(format, args...)})
}

// Warnf adds a warning.
func (n *Notices) Warnf(format string, args ...any) {
	*n = append(*n, Notice{Text: fmt.Sprintf(format, args...), IsWarning: true})
}

// Print writes the notices to stderr.
func (n Notices) Print(r *cmdutil.Runtime) {
	for _, notice := range n {
		if notice.IsWarning {
			r.Warnf("%s", notice.Text)
		} else {
			r.Notef("%s", notice.Text)
		}
	}
}
