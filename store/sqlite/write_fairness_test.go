package sqlite

import (
	"context"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/database/sqldb"
)

func TestABusyFailureStoreLetsAnotherProcessWrite(t *testing.T) {
	path := filepath.Join(t.TempDir(), "store.db")
	open := func() sqldb.DB {
		s, err := Open(t.Context(), Config{Path: path})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Close)
		return s.FailureTables()
	}
	server, command := open(), open()
	ctx, stop := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	defer serving.Wait()
	defer stop()
	locked := make(chan struct{})
	serving.Go(func() {
		for ctx.Err() == nil {
			_ = server.Write(ctx, "serving", "", func(sqldb.Tx) error {
				for batch := time.After(writeTimeSlice); ; {
					select {
					case locked <- struct{}{}:
					case <-batch:
						return nil
					}
				}
			})
		}
	})
	for range 3 {
		<-locked
		if err := command.Write(ctx, "pausing", "", func(sqldb.Tx) error { return nil }); err != nil {
			t.Fatal(err)
		}
	}
}
