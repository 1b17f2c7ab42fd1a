//go:build unix

package sidecar

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func TestWorker_that_reports_an_outage_is_replaced_once_it_is_over(t *testing.T) {
	t.Parallel()
	c := newWorkerFixture(t, `[ -e down ] && exit 1; ready; while next; do [ "$body" = outage ] && touch down; say "$body"; done`)
	c.wants("outage", "away", "no worker can start")
	if err := os.Remove(filepath.Join(c.dir, "down")); err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, waitTimeout, "a worker", func() bool { return c.AwaySince().IsZero() })
	c.wants("done", "done", anyError)
}

func TestWorker_that_starts_during_its_outage_holds_the_message(t *testing.T) {
	t.Parallel()
	c := newWorkerFixture(t, `ready; while next; do say outage ',"error":"no database"'; done`)
	c.wants("x", "hold", "the worker said outage: no database")
}
