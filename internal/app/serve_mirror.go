package app

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

// storeProbeTimeout is how long a database that hangs can delay the start of a serve that only watches.
const storeProbeTimeout = 5 * time.Second

// siteMirror is the temporary copy through which a serve that only watches shows and replays dead letters.
type siteMirror struct {
	*failures.Mirror
	store  *failures.Store
	db     Store
	folder string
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

// openMirror does nothing if the store has messages to show. Without a copy, the alarms still work.
func (s *Site) openMirror(ctx context.Context, newFolder func() (string, error)) {
	if !s.Service.Config.OnlyWatches() || newFolder == nil {
		return
	}
	policy, err := s.Service.policyForCopy(ctx)
	if errors.Is(err, errStoreTakes) {
		return
	}
	m := &siteMirror{}
	if err == nil {
		m.folder, err = newFolder()
	}
	if err == nil {
		m.db, err = s.Service.OpenStore(ctx, StoreConfig{URL: SQLiteURL(filepath.Join(m.folder, "copy.db")), Bulk: true})
	}
	if err == nil {
		m.Mirror, m.store, err = s.Server.NewMirror(ctx, m.db, s.mirrorConfigs(policy)...)
	}
	if err != nil {
		m.close()
		s.logger.Warn("holdfast: the console can only count dead letters; to see them, run holdfast console", "error", err)
		return
	}
	s.Service.mirror = m
}

var errStoreTakes = errors.New("another serve fills the store")

// policyForCopy returns the rules in force, so that the copy hides what the store would. It fails if it cannot tell them.
func (svc *StoreService) policyForCopy(ctx context.Context) (*failures.Policy, error) {
	ctx, cancel := context.WithTimeout(ctx, storeProbeTimeout)
	defer cancel()
	var status failures.Status
	store, err := svc.Store(ctx)
	if err == nil {
		status, err = store.Status(ctx)
	}
	switch {
	case err != nil && !errors.Is(err, failures.ErrNoStore):
		return nil, err
	case len(status.Places) > 0:
		return nil, errStoreTakes
	}
	return PolicyForCopy(cmp.Or(svc.Config.Policy, &status.Policy)), nil
}

// PolicyForCopy returns p without its limits on waiting messages, since a copy must not forget what its broker still has.
func PolicyForCopy(p *failures.Policy) *failures.Policy {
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
			Broker: b.Name, Driver: b.guard.broker, Rules: b.rules(b.guard.broker), Find: b.findForMirror, Unread: b.unlisted,
			Policy: policy, Logger: s.logger,
		})
	}
	return all
}

// findForMirror asks the broker nothing, because serve lists and counts its queues anyway.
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

func (b *siteBroker) unlisted() (problems []string) {
	found := b.finder.current()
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
