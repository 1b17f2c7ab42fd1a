package queuestate

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

func (s *site) hold(failed, postponed int64) {
	s.held = failed + postponed
	s.heldFailed = new(queues.CountFailed(failed))
}

// holdsAFifth parks one in seven of the failed messages from parksFrom on.
func holdsAFifth(parksFrom int64) func(*site) {
	return func(s *site) {
		prompt(1)(s)
		switch {
		case s.second%35 == 0 && s.second >= parksFrom:
			s.letters++
		case s.second%5 == 0:
			s.hold(s.held+1, 0)
		}
	}
}

func TestOneBugGivesOneAlarmAndOneEnd(t *testing.T) {
	for name, c := range map[string]struct {
		parksFrom int64
		errors    map[string]string
	}{
		"it parks from the start":             {faultAt, nil},
		"it parks after the alarm":            {faultAt + 200, nil},
		"it parks much later, with its error": {faultAt + 900, map[string]string{"held": "KeyError", "untaken": "KeyError"}},
	} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, func(s *site) {
				s.mainErrors = c.errors
				s.run(faultAt, prompt(1))
				s.run(2400, holdsAFifth(c.parksFrom))
				s.want(t, "held")
				entries := s.list.Entries()
				if len(entries) != 1 || entries[0].Link != s.queue.Link() || !s.status.Due || !s.status.Holding || s.firstAt > faultAt+135 {
					t.Errorf("after %d s: %+v, %+v", s.firstAt-faultAt, entries, s.status)
				}
				s.hold(0, 0)
				s.run(3600, prompt(1))
				s.want(t, "held", "over")
			})
		})
	}
}

func TestTheTurnsOfABugsHeldMessagesAreNoSecondAlarm(t *testing.T) {
	for name, c := range map[string]struct {
		othersSucceed int64
		kinds         []string
	}{"others succeed": {1, []string{"held"}}, "none succeeds": {0, []string{"held", "failing"}}} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, func(s *site) {
				s.hold(74, 0)
				s.run(faultAt, prompt(1))
				s.run(1200, func(s *site) {
					s.ready += 6 + c.othersSucceed
					s.finish(s.ready)
					s.totals.Copies += 6
				})
				s.want(t, c.kinds...)
			})
		})
	}
}

func TestOnlyAFailedMessageIsCalledHeld(t *testing.T) {
	for want, failed := range map[string]queues.FailedCount{
		"It holds 6 messages after the last attempt": queues.CountFailed(6),
		"Its handler has postponed 40 messages":      queues.CountFailed(0),
		"It has 40 held or postponed messages":       {Failed: 40, FailedAtMost: true},
	} {
		s := newSite(want)
		s.held = 40
		s.heldFailed = &failed
		s.run(faultAt, prompt(1))
		s.want(t, "held")
		if got := s.list.Entries()[0].Summary(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestNoOpenAlarmHidesDeadLetters(t *testing.T) {
	for name, c := range map[string]struct {
		first   func(*site)
		kind    string
		parksAt int64
	}{
		"postponed messages": {func(s *site) { s.hold(0, 40); prompt(1)(s) }, "held", 200},
		"an earlier bug":     {func(s *site) { s.hold(40, 0); prompt(1)(s) }, "held", 900},
		"a backlog":          {piling, "stuck", 200},
	} {
		t.Run(name, func(t *testing.T) {
			eachSeed(t, func(s *site) {
				s.run(c.parksAt, c.first)
				s.letters = 60
				s.run(c.parksAt+90, c.first)
				s.want(t, c.kind, "untaken")
				s.hold(0, 0)
				s.run(hour, prompt(1))
				s.want(t, c.kind, "untaken", "over")
			})
		})
	}
}

func TestAWaveHidesNoOutage(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(faultAt, parking(1, 10))
		s.hold(0, 40)
		s.run(faultAt+150, parking(1, 10))
		s.want(t, "untaken", "held")
	})
}

func TestTwoErrorsThatTakeTurnsAreEachAnnouncedOnce(t *testing.T) {
	eachSeed(t, func(s *site) {
		s.run(hour, func(s *site) {
			s.mainErrors = map[string]string{"untaken": fmt.Sprint("error ", s.second/600%2)}
			parking(1, 4)(s)
		})
		s.want(t, "untaken", "untaken")
	})
}

func TestAHoldThatCannotBeCountedIsNotOver(t *testing.T) {
	s := newSite("uncounted hold")
	s.hold(40, 0)
	s.run(faultAt, prompt(1))
	s.held = incident.Unknown
	s.run(hour, prompt(1))
	s.want(t, "held")
}

// releasedHold is an announced hold as release 0.0.7 has stored it.
const releasedHold = `"hold//":{"kind":"held","since":"2027-01-15T07:50:00Z","count":40,"sources":[{"broker":"","queue":""}],"link":"outages",
	"Key":"hold//","Event":"held//","SeenAt":"2027-01-15T08:00:00Z","Told":{"hook":{"Event":"held//","Count":40}}}`

func TestAHoldOfAnEarlierReleaseGetsItsEnd(t *testing.T) {
	const wave = `,"consumer//":{"kind":"untaken","since":"2027-01-15T07:55:00Z","count":12,"sources":[{"broker":"","queue":""}],"link":"queue",
		"Key":"consumer//","Event":"untaken//","SeenAt":"2027-01-15T08:00:00Z","Told":{"hook":{"Event":"untaken//","Count":12}}}`
	for name, c := range map[string]struct {
		beside string
		kinds  []string
	}{"alone": {"", []string{"over"}}, "beside dead letters": {wave, []string{"over", "over"}}} {
		t.Run(name, func(t *testing.T) {
			s := newSite(name)
			if err := json.Unmarshal([]byte(`{"Open":{`+releasedHold+c.beside+`}}`), &s.list); err != nil {
				t.Fatal(err)
			}
			id := s.list.Open["hold//"].ID()
			s.hold(40, 0)
			s.run(900, prompt(1))
			s.want(t)
			s.hold(0, 0)
			s.run(1200, prompt(1))
			s.want(t, c.kinds...)
			if ended := s.list.Ended[0]; ended.ID() != id || !strings.HasPrefix(ended.Ending(), "No message is held") {
				t.Errorf("%s has ended as %s: %s", id, ended.ID(), ended.Ending())
			}
		})
	}
}
