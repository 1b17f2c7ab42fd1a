package queuestate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/incident"
)

// waveDelay is how long a wave of new dead letters lasts before it alarms. That leaves time to see whether most
// attempts of the queue fail. If they do, the alarm about failures is sent in place of the wave's.
const waveDelay = time.Minute

// waveRules decide when a wave, which is a run of new dead letters, is announced in place of a queue's other problems.
// [deadLetterHistory] finds the waves.
type waveRules struct {
	history   *deadLetterHistory
	status    *Status
	hold      *holdRules // for the messages that are still retried after their last attempt
	silence   silence
	now       time.Time
	isCurrent bool // the dead letters were counted lately
}

// orDeadLetters returns the finding about a wave in place of f, unless f raises an alarm itself. If new dead letters
// cannot be counted, it does not let the queue pass for well.
func (r *waveRules) orDeadLetters(f finding) finding {
	h := r.history
	if !h.Wave.isOn() {
		if f.kind == "" && f.state.Well() && h.fullPlace() != "" {
			return finding{state: Unknown, since: h.CountedAt, reason: h.describeFull()}
		}
		return f
	}
	isSilenced := r.silence.covers(f)
	switch {
	case f.state == Paused:
		return f
	case r.isCurrent && r.sharesWaveWithHold(f):
		return r.holdWithWaveFinding(f)
	case f.due && !isSilenced:
		return f
	case r.isCurrent:
		return r.waveFinding(f)
	case f.kind == "" || isSilenced:
		return finding{state: Unknown, since: h.CountedAt, reason: h.describeUncounted()}
	}
	return f
}

// waveFinding returns the finding for a wave, in place of f. But if f says that most attempts fail, f stays and becomes
// due with the wave. Otherwise one bug would alarm twice: for its dead letters, and soon afterwards for its failures.
func (r *waveRules) waveFinding(f finding) finding {
	h, s := r.history, r.status
	due := lasted(h.Wave.Since, waveDelay, r.now)
	if f.kind != incident.Failing || h.Wave.WasPartial || r.silence.covers(f) {
		return finding{
			state: Failing, kind: incident.Untaken, since: h.Wave.Since, advice: h.advice(), due: due,
			reason: h.describe(r.now), hasFigures: true, remark: h.describeBriefly(),
		}
	}
	// Failures that have only just begun, among many successes, may be a passing cluster.
	manySucceed := s.FailedPerMinute < failuresPerSuccess*s.DonePerMinute
	mayBeChance := manySucceed && !lasted(f.since, waveDelay, r.now)
	f.due = due && !mayBeChance
	return f
}

// describeBriefly words the wave without its count, which may differ from the queue's number of failed messages.
func (h *deadLetterHistory) describeBriefly() string {
	if h.fullPlace() != "" {
		return h.describeFull()
	}
	return "It gets new " + h.noun() + "s"
}

// follow sets [wave.WasPartial] if the wave is due while f does not say that attempts fail.
func (r *waveRules) follow(f finding) {
	if w := &r.history.Wave; w.isOn() && lasted(w.Since, waveDelay, r.now) && f.kind != incident.Failing {
		w.WasPartial = true
	}
}

// sharesWaveWithHold reports whether the wave and the held messages seem to come from one bug. When everything fails, a
// consumer dead-letters a few samples and holds the rest, and those should get one alarm.
func (r *waveRules) sharesWaveWithHold(f finding) bool {
	holdsFailedMessages := r.hold.held() > 0 && !r.hold.holdsOnlyRetries()
	nothingWorse := !f.due && f.kind != incident.Failing
	return holdsFailedMessages && (f.kind == incident.Held || nothingWorse)
}

// holdWithWaveFinding returns one finding that describes both the held messages and the wave.
func (r *waveRules) holdWithWaveFinding(f finding) finding {
	h := r.history
	both := r.hold.holdFinding(f.due || lasted(h.Wave.Since, waveDelay, r.now))
	both.since = earlier(both.since, h.Wave.Since)
	both.reason += ". " + h.describe(r.now)
	return both
}

// news describes the wave for the list of incidents. It is empty until the wave is due.
func (r *waveRules) news() incident.Failures {
	h := r.history
	if !h.Wave.isOn() || !lasted(h.Wave.Since, waveDelay, r.now) {
		return incident.Failures{}
	}
	return incident.Failures{Since: h.Wave.Since, Count: h.Wave.Count, Text: h.describe(r.now), Advice: h.advice(), MayBeLive: h.waveMayBeLive()}
}

// waveMayBeLive reports whether the wave may be live work, because only the names of its queues suggest failures.
func (h *deadLetterHistory) waveMayBeLive() bool { return h.allMayBeLive(h.Wave.Places) }

// advice says what to do about a wave that may be live work. Otherwise it is empty, and the usual advice applies, which
// is a replay.
func (h *deadLetterHistory) advice() string {
	if !h.waveMayBeLive() {
		return ""
	}
	return "If they have failed, find the cause. If they are live work, list " + joinPlaces(h.Wave.Places) + " under ignore in the file of serve"
}

// noun is what the texts call the messages of the wave. They are not called dead letters if some may be live work.
func (h *deadLetterHistory) noun() string {
	if len(h.possiblyLive(h.Wave.Places)) > 0 {
		return "message"
	}
	return "dead letter"
}

// describe words the wave: how many messages have come, and how many wait where.
func (h *deadLetterHistory) describe(now time.Time) string {
	w := &h.Wave
	text := fmt.Sprintf("%s in the last %s", textfmt.Amount(w.Count, "new "+h.noun()), formatWait(max(now.Sub(w.Since), time.Minute)))
	places := h.placesWithMessages()
	switch waiting := h.waitingIn(places); {
	case h.fullPlace() != "":
		text += ". " + h.describeFull()
	case waiting == w.Count:
		text += placesAfter(", in ", w.Places)
	case waiting > w.Count:
		text += ". With older ones, there are now " + textfmt.Number(waiting) + placesAfter(" in ", places)
	default:
		text += ". " + h.describeWaiting()
	}
	for _, place := range h.possiblyLive(w.Places) {
		text += ". The name " + place + " suggests failures, but that queue may have live work"
	}
	return text
}

func (h *deadLetterHistory) describeUncounted() string {
	if h.waveMayBeLive() {
		return "New messages came to " + joinPlaces(h.Wave.Places) + ", and serve cannot count them now"
	}
	return "It got dead letters, and serve cannot count them now"
}

func (h *deadLetterHistory) describeFull() string {
	place := h.fullPlace()
	if h.Marks[place].MayBeLive {
		return "The queue " + place + ", whose name suggests failures, is full, so the broker may drop messages, and serve cannot count new ones"
	}
	return "The dead-letter queue " + place + " is full, so the broker may drop dead letters, and serve cannot count new ones"
}

// placesWithMessages returns the places in which dead letters wait. It leaves out a queue that may have live work,
// unless that is part of the wave.
func (h *deadLetterHistory) placesWithMessages() []string {
	return slices.DeleteFunc(h.allPlaces(), func(place string) bool {
		m := h.Marks[place]
		mayBeUnrelated := m.MayBeLive && !slices.Contains(h.Wave.Places, place)
		return m.Waiting == 0 || mayBeUnrelated
	})
}

// placesAfter lists places after a preposition, or returns "" if there are none.
func placesAfter(preposition string, places []string) string {
	if len(places) == 0 {
		return ""
	}
	return preposition + joinPlaces(places)
}

func joinPlaces(places []string) string {
	var names []string
	for _, place := range places {
		names = append(names, cmp.Or(place, "the failure store"))
	}
	return strings.Join(names, " and ")
}

func (h *deadLetterHistory) describeWaiting() string {
	places := h.placesWithMessages()
	switch n := h.waitingIn(places); n {
	case 0:
		return "None waits" + placesAfter(" in ", h.Wave.Places) + " any more"
	case 1:
		return "1 still waits" + placesAfter(" in ", places)
	default:
		return textfmt.Number(n) + " still wait" + placesAfter(" in ", places)
	}
}

// ending returns the text for the end of an incident during which dead letters came. It is empty if serve has never
// seen a new one.
func (h *deadLetterHistory) ending() string {
	if h.LastAt.IsZero() {
		return ""
	}
	text := "No new " + h.noun() + "s come"
	if h.CountedAt.Sub(h.LastAt) < waveWindow {
		text = "New " + h.noun() + "s only trickle in"
	}
	text += ". " + h.describeWaiting()
	if h.Usual > 0 {
		text += fmt.Sprintf(". Up to %d in five minutes are usual here, and will not alarm", h.Usual)
	}
	return text
}
