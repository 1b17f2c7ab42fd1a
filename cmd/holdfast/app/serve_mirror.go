package app

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// storeProbeTimeout is how long a database that hangs can delay the start of a serve that only watches.
const storeProbeTimeout = 5 * time.Second

// siteMirror lets the console of a serve that only watches show and replay dead letters. Such a serve stores no
// messages, so it keeps a mirror of them in a SQLite file. The originals stay on the broker.
type siteMirror struct {
	*failures.Mirror
	store  *failures.Store // the copy
	db     Store           // its database
	folder string          // of that database
}

func (m *siteMirror) close() {
	if m == nil {
		return
	}
	if m.db != nil {
		m.db.Close()
	}
	_ = os.RemoveAll(m.folder) // the next start removes what is left
}

// openMirror creates the mirror if serve only watches, and its store has no messages of its own to show. If that fails,
// it only warns, because alarms work without a mirror.
func (s *Site) openMirror(ctx context.Context, newFolder func() (string, error)) {
	if !s.Service.Config.OnlyWatches() || newFolder == nil {
		return
	}
	policy, err := s.Service.policyForCopy(ctx)
	if errors.Is(err, errFilledByAnotherServe) {
		return
	}
	var folder string
	if err == nil {
		folder, err = newFolder()
	}
	if err == nil {
		err = s.openMirrorIn(ctx, folder, s.mirrorConfigs(policy)...)
	}
	if err != nil {
		s.logger.Warn("holdfast: the console can only count dead letters; to see them, run holdfast console", "error", err)
	}
}

// openMirrorIn creates the mirror, with its database in folder.
func (s *Site) openMirrorIn(ctx context.Context, folder string, brokers ...failures.MirrorConfig) (err error) {
	m := &siteMirror{folder: folder}
	m.db, err = s.Service.OpenStore(ctx, StoreConfig{URL: SQLiteURL(filepath.Join(folder, "copy.db")), Bulk: true})
	if err == nil {
		m.Mirror, m.store, err = s.Server.NewMirror(ctx, m.db, brokers...)
	}
	if err != nil {
		m.close()
		return err
	}
	s.Service.mirror = m
	return nil
}

// Copy returns the temporary copy of the dead letters, or nil if the site has none.
func (s *Site) Copy() *failures.Mirror {
	if s.Service.mirror == nil {
		return nil
	}
	return s.Service.mirror.Mirror
}

var errFilledByAnotherServe = errors.New("another serve fills the store")

// policyForCopy returns the rules for the mirror: those of the file, or else those in serve's database. So the copy
// hides the same values as the store would. It fails if the database does not answer, and with errFilledByAnotherServe
// if another serve moves messages into it.
func (svc *StoreService) policyForCopy(ctx context.Context) (*failures.Policy, error) {
	ctx, cancel := context.WithTimeout(ctx, storeProbeTimeout)
	defer cancel()
	status, _, err := svc.statusBeforeStart(ctx)
	switch {
	case err != nil && !errors.Is(err, failures.ErrNoStore):
		return nil, err
	case len(status.Places) > 0: // the queues from which the store has taken messages
		return nil, errFilledByAnotherServe
	}
	return policyWithoutRetention(cmp.Or(svc.Config.Policy, &status.Policy)), nil
}

// policyWithoutRetention returns p without its retention limits for failed messages, for a temporary copy. A copy must
// not forget messages that its broker still has.
func policyWithoutRetention(p *failures.Policy) *failures.Policy {
	if p == nil {
		return nil
	}
	copied := *p
	copied.KeepWaiting = 0
	copied.Teams = nil
	for _, team := range p.Teams {
		team.KeepWaiting = 0
		copied.Teams = append(copied.Teams, team)
	}
	return &copied
}

func (s *Site) mirrorConfigs(policy *failures.Policy) (all []failures.MirrorConfig) {
	for _, b := range s.brokers {
		all = append(all, failures.MirrorConfig{
			Broker: b.Name, Driver: b.guard.broker, Rules: b.limitsLookup(b.guard.broker), Find: b.findForMirror, Unread: b.whyMirrorIsIncomplete,
			Policy: policy, Logger: s.logger, Folder: s.Service.Config.StateFolder,
		})
	}
	return all
}

// findForMirror returns the queues that the mirror should copy: the failure queues that the last scan has left on the
// broker, and could count. It asks the broker nothing.
func (b *siteBroker) findForMirror(context.Context) (sources []failures.MirrorSource, err error) {
	found := b.finder.current()
	for _, q := range found.left {
		if count, counted := found.counts[q.Name]; counted {
			q.Messages = int(count)
			source := mirrorSource(q)
			source.CountedAt = found.countedAt
			sources = append(sources, source)
		}
	}
	return sources, nil
}

// mirrorSource describes q for a mirror. If only its name suggests failures, each message must have a record of one.
func mirrorSource(q queues.FailureQueue) failures.MirrorSource {
	source := failures.MirrorSource{Queue: q.Name, Messages: q.Messages, Parked: q.Evidence == queues.EvidenceOurs}
	if q.Doubtful() {
		source.Check = func(m *broker.Stored) error { return queues.CheckTaking(q, HasFailureRecord(m)) }
	}
	return source
}

// whyMirrorIsIncomplete tells people why the mirror may lack messages.
func (b *siteBroker) whyMirrorIsIncomplete() (problems []string) {
	found := b.finder.current()
	if b.finder.lookup != nil { // its mirror reads and counts each queue by itself, and reports what fails there
		for _, gap := range found.gaps {
			problems = append(problems, gap.String())
		}
		return problems
	}
	if found.err != nil {
		problems = append(problems, "queues of "+b.Name+" may be missing: "+found.err.Error())
	}
	for _, q := range found.left {
		if q.Full {
			problems = append(problems, q.Name+" is at its length limit, so its count does not show whether the copy is current")
		}
	}
	return problems
}
