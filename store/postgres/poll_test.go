package postgres

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/store"
)

// After a failover, producers may pass the former highest seq before a relay polls again.
func TestANewServerGetsAFullScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := (&Store{pollStates: map[string]*pollState{}}).pollStateOf("relay")
		old, standby := time.Now(), time.Now().Add(-time.Hour)
		for i, c := range []struct {
			highest    int64
			server     time.Time
			everything bool
		}{{100, old, true}, {110, old, true}, {120, old, false}, {130, standby, false}, {140, standby, true}} {
			l := m.beginPoll([]store.Lease{{Lane: 1, Relay: "relay", Token: 1}}, time.Now())
			if l.fullScan != c.everything {
				t.Errorf("look %d is at everything: %v", i, l.fullScan)
			}
			l.highest, l.serverStarted = c.highest, c.server
			m.finishPoll(l, time.Now())
			time.Sleep(maintenanceInterval + time.Millisecond)
		}
	})
}
