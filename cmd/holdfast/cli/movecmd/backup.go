package movecmd

import (
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
)

// newBackup returns the checker's [moves.Config.SaveOriginal] for a command that edits messages on the broker.
func newBackup(r *cmdutil.Runtime) func(*broker.Stored) error {
	backup := &moves.Backup{Folder: r.StateFolder, Created: func(path string) error {
		r.Notef("saving the originals; to go back, discard any edited copy that has failed again, and run: %s", queuesession.SuggestedCommand(r, "import", queuesession.Flags{}, path))
		return nil
	}}
	return func(m *broker.Stored) error {
		// The checker has refused the secrets that it knows. A store's policy may name further ones.
		if r.Hiding().MayBeSecret(m) {
			r.Warnf("the original of #%d is not saved, because it matches sensitive_keys", m.Position+1)
			return nil
		}
		return backup.Save(m)
	}
}
