package queuestate

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

const repairAt = faultAt + 120

// siteWithWave has alarmed for 20 dead letters, of which the last came a minute ago. Other messages succeed.
func siteWithWave(t *testing.T, withoutCounters bool) *site {
	t.Helper()
	s := newSite("repair")
	s.noAcknowledgements = withoutCounters
	s.run(faultAt, prompt(1))
	s.letters = 20
	s.run(repairAt, prompt(1))
	s.want(t, "untaken")
	return s
}

// replay takes all dead letters, with this result.
func (s *site) replay(result incident.Replays) {
	s.ready += s.letters
	s.letters = 0
	result.LastAt = s.now()
	s.replays = result
}

func TestASuccessfulReplayEndsAWaveAtOnce(t *testing.T) {
	for name, c := range map[string]struct {
		unreported      int64
		withoutCounters bool
		ending          string
	}{
		"reported":         {0, false, "The replayed messages are done. None waits in dead any more"},
		"acknowledged":     {20, false, "left the queue without a new failure, but no consumer has reported on them"},
		"without counters": {20, true, "left the queue without a new failure, but no consumer has reported on them"},
	} {
		t.Run(name, func(t *testing.T) {
			s := siteWithWave(t, c.withoutCounters)
			s.replay(incident.Replays{Sent: 20, Unreported: c.unreported})
			s.run(repairAt+1, prompt(1))
			if !s.status.State.Well() || s.status.Due {
				t.Fatalf("%+v", s.status)
			}
			s.restartServe(t, 0)
			s.run(hour, prompt(1))
			s.want(t, "untaken", "over")
			if ending := s.list.Ended[0].Ending(); !strings.Contains(ending, c.ending) {
				t.Error(ending)
			}
		})
	}
}

func TestAWaveOutlastsWhatOnlyLooksLikeARepair(t *testing.T) {
	for name, act := range map[string]func(*site){
		"a purge, or another reader":  func(s *site) { s.letters = 0 },
		"a replay of some, and purge": func(s *site) { s.replay(incident.Replays{Sent: 19}) },
		"a discard, or no result yet": func(s *site) { s.replay(incident.Replays{Sent: 20, Inconclusive: true}) },
		"one still waits": func(s *site) {
			s.replay(incident.Replays{Sent: 20})
			s.letters = 1
		},
		"one has come since": func(s *site) {
			s.replay(incident.Replays{Sent: 20})
			s.replays.LastAt = s.queue.Track.DeadLetterHistory.Wave.Since.Add(-1)
		},
		"they cannot be counted": func(s *site) {
			s.replay(incident.Replays{Sent: 20})
			s.lettersUncounted = true
		},
		"they are in their backoff": func(s *site) {
			s.totals.Retrying = 20
			s.run(s.second+30, prompt(1))
			s.replay(incident.Replays{Sent: 20, Unreported: 20})
		},
		"a consumer keeps them": func(s *site) {
			s.totals.Unsettled = 20
			s.run(s.second+30, prompt(1))
			s.replay(incident.Replays{Sent: 20, Unreported: 20})
		},
		"they vanish without a success": func(s *site) {
			s.run(s.second+45, func(*site) {})
			s.letters++
			s.run(s.second+15, func(*site) {})
			s.replay(incident.Replays{Sent: 21, Unreported: 21})
			s.ready = 0
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := siteWithWave(t, false)
			act(s)
			s.run(repairAt+120, func(s *site) { s.work(true) })
			if !s.queue.Track.DeadLetterHistory.Wave.isOn() || len(s.list.Ended) > 0 {
				t.Errorf("it has ended: %+v", s.status)
			}
		})
	}
}

func TestAWaveThatReturnsJustAfterARepairKeepsItsAlarm(t *testing.T) {
	s := siteWithWave(t, false)
	s.replay(incident.Replays{Sent: 20})
	s.run(repairAt+1, prompt(1))
	s.letters = 1
	s.run(repairAt+120, prompt(1))
	s.want(t, "untaken")
	if !strings.HasPrefix(s.status.Reason, "21 new dead letters") {
		t.Errorf("%+v", s.status)
	}
}

func TestTheUsualTrickleDoesNotUndoARepair(t *testing.T) {
	s := siteWithWave(t, false)
	s.queue.Track.DeadLetterHistory.Usual = 6
	s.replay(incident.Replays{Sent: 20})
	s.run(hour, withStrays(prompt(1)))
	s.want(t, "untaken", "over")
}

func TestAWaveWithNothingLeftAsksForNoReplay(t *testing.T) {
	s := siteWithWave(t, false)
	if s.status.Remark != "It gets new dead letters" {
		t.Errorf("%+v", s.status)
	}
	s.letters = 0
	s.run(repairAt+1, prompt(1))
	if !strings.Contains(s.status.Remark, "none waits any more") || strings.Contains(s.status.Advice, "replay") {
		t.Errorf("%+v", s.status)
	}
}

func TestReplayedHeldMessagesDoNotPassForRetries(t *testing.T) {
	for left, retrying := range map[int64]int64{0: 0, 5: 5} {
		s := newSite("held")
		s.held = 39
		s.totals.DelayedOrHeld = 44
		s.run(61, prompt(1))
		s.held = 0
		s.snapshot.DelayedOrHeld = left
		s.look(s.snapshot, 0) // a second after the last poll
		if s.status.Retrying != retrying {
			t.Errorf("%d wait for a retry, but it shows %d", retrying, s.status.Retrying)
		}
	}
}
