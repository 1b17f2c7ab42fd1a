package cli

import (
	"context"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/app"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
	"github.com/holdfast-mq/holdfast/internal/testenv"
	"github.com/holdfast-mq/holdfast/store"
)

// unreadableStore fails each read of the failure store while isDown is set.
type unreadableStore struct {
	app.Store
	isDown *atomic.Bool
}

func (s unreadableStore) FailureTables() sqldb.DB {
	return unreadableTables{s.Store.FailureTables(), s.isDown}
}

type unreadableTables struct {
	sqldb.DB
	isDown *atomic.Bool
}

func (d unreadableTables) Read(ctx context.Context, doing string, fn func(sqldb.Tx) error) error {
	if d.isDown.Load() {
		return store.ErrUnreachable
	}
	return d.DB.Read(ctx, doing, fn)
}

func TestServe_compares_changed_rules_once_its_database_is_back(t *testing.T) {
	t.Parallel()
	const rules = "hide: {fields: [card]}\n"
	f, env := newFakeWithConfig(t, rules)
	var isDown atomic.Bool
	f.env.OpenStore = func(ctx context.Context, c app.StoreConfig) (app.Store, error) {
		db, err := app.OpenStore(ctx, c)
		return unreadableStore{db, &isDown}, err
	}
	base, log, ended := f.startServing(make(chan os.Signal, 1), "serve", "--listen", "127.0.0.1:0")
	t.Cleanup(func() {
		if code := <-ended; code != cmdutil.ExitOK || t.Failed() {
			t.Errorf("exit code %d\n%s", code, log)
		}
	})
	awaitLog := func(text string) {
		t.Helper()
		testenv.Eventually(t, time.Minute, "serve says: "+text, func() bool { return strings.Contains(log.String(), text) })
	}
	write := func(text string) {
		if err := os.WriteFile(env["HOLDFAST_CONFIG"], []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	testenv.Eventually(t, time.Minute, "serve has opened the store", func() bool {
		_, health := httpGet(t, base+"/health")
		return !strings.Contains(health, "opening the failure store")
	})

	isDown.Store(true)
	write(rules + "lease: 20s") // the same rules need no database
	awaitLog("reloaded the configuration")
	write("lease: 20s")
	awaitLog("serve will try again")
	isDown.Store(false)
	awaitLog("accept_weakening: ")
}
