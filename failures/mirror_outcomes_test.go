package failures_test

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/broker/membroker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store/sqlite"
)

func TestAMirrorEditsAndHearsEachOutcome(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	b := membroker.New()
	defer func() { _ = b.Close() }()
	b.DeclareQueue("orders")
	db, err := sqlite.Open(ctx, sqlite.Config{Path: filepath.Join(t.TempDir(), "copy.db")})
	check(err)
	defer db.Close()
	consumer, err := holdfast.NewConsumer(b, holdfast.ConsumerConfig{Queue: "orders", Handler: func(_ context.Context, m *holdfast.Message) error {
		if string(m.Body) != `{"n":3}` {
			return holdfast.Park(errors.New("wrong number"))
		}
		return nil
	}})
	check(err)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() { check(consumer.Run(ctx)) })
	check(b.Publish(ctx, broker.Target{Queue: "orders"}, &broker.Message{Body: []byte(`{"n":1}`)}))
	parked, _ := b.ParkedPlace("orders")
	testenv.Eventually(t, time.Minute, "it is parked", func() bool { return len(b.Messages(parked)) == 1 })
	store := failures.New(db)
	mirror, err := failures.NewMirror(ctx, store, failures.MirrorConfig{Folder: t.TempDir(), Broker: "main", Driver: b, Find: func(context.Context) ([]failures.MirrorSource, error) {
		return []failures.MirrorSource{{Queue: parked, Parked: true}}, nil
	}})
	check(err)
	running.Go(func() { check(mirror.Run(ctx)) })
	testenv.Eventually(t, time.Minute, "it is read", func() bool { return !mirror.Status().Reading })

	replay := func(r failures.Request, ended func(failures.Item) bool) {
		by := failures.Act{By: "oncall", Why: "test"}
		r.Kind = failures.Replay
		plan, err := store.Plans.New(ctx, r, by)
		check(err)
		check(store.Plans.Start(ctx, plan.ID, by))
		testenv.Eventually(t, time.Minute, "its outcome", func() bool {
			page, err := store.Plans.Items(ctx, plan.ID, false, failures.Paging{})
			return err == nil && ended(page.Items[0])
		})
	}
	replay(failures.Request{Changes: []string{"body.n=2"}}, func(i failures.Item) bool { return i.Again == 2 })
	replay(failures.Request{Changes: []string{"body.m=0"}}, func(i failures.Item) bool { return i.Again == 3 })
	replay(failures.Request{Filter: "body.n=1 body.m=0", Edit: &failures.Edit{Body: []byte(`{"n":3}`), What: "body"}}, func(i failures.Item) bool { return i.State == failures.Done })
	testenv.Eventually(t, time.Minute, "the original is gone", func() bool { return len(b.Messages(parked)) == 0 })
}
