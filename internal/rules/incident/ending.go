package incident

import (
	"fmt"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// This file words the notification that ends an incident. People take an end for an all-clear, so the text says if
// messages may have been lost, or still need a replay.

// These parts of endings have names, because [Entry.Ending] and [ForSecrets] find and replace them.
const (
	caughtUp          = "The queue has caught up"
	mayNeedReplay     = ". Failed messages may still need a replay"
	theyMayNeedReplay = ". Its failed messages may still need a replay"
	theyNeedReplay    = ". Its failed messages still need a replay"
)

// endings has the usual text for the end of an incident, by kind.
var endings = map[string]string{
	Braked:         "The brake no longer holds up the queue" + theyMayNeedReplay,
	Stalled:        caughtUp,
	Stuck:          caughtUp,
	Failing:        "Most attempts no longer fail, and the queue has caught up" + mayNeedReplay,
	FallingBehind:  caughtUp,
	Paused:         "The queue is no longer paused",
	Finding:        "The doctor no longer finds this",
	WebhookFailing: "The webhook takes notifications again, or was removed",
	CannotWrite:    "Serve can write again, and sends the alarms that are still due",
	Held:           "No message is held any more. They went back to the queue, or were removed",
	Untaken:        "Serve no longer counts this queue, perhaps because it is now set to take or ignore it. Its messages may still be there",
	Restored:       "The warning of a restore was dismissed, or is a week old. Lost failures have not come back",
}

// Ending says why the incident has ended, and claims no more than was seen.
func (in Incident) Ending() string {
	if in.Dismissal != "" {
		return in.Dismissal
	}
	if in.Unchecked { // set by List.Withdraw
		return "The queue was deleted, or serve no longer watches it. Its messages may not have been processed"
	}
	if text, found := endings[in.Kind]; found {
		soundsLikeAllClear := text == caughtUp || in.Kind == Held
		hasFailedMessages := in.Group != ""
		if soundsLikeAllClear && hasFailedMessages {
			text += theyNeedReplay
		}
		return text
	}
	switch in.Kind {
	case BrokerLost:
		return "The broker answers again"
	case TeamFull:
		return "Team " + in.Team + " is no longer at its size limit"
	case PlanStopped:
		return fmt.Sprintf("Plan %d was started again or has ended", in.Plan)
	case Approval:
		return fmt.Sprintf("Plan %d was approved or has ended", in.Plan)
	}
	return in.groupEnding()
}

// groupEnding says why the incident of a group of failed messages has ended.
func (in Incident) groupEnding() string {
	switch {
	case in.Resolved:
		return "Somebody has resolved the group, though it still has messages"
	case in.Unreported > 0:
		return "The outcome is unknown: nobody has reported on " + textfmt.Amount(in.Unreported+in.Quiet, "replayed message") +
			". Check the service. The filter state:no_news lists them"
	case in.Quiet > 0: // replayed messages that were consumed without a report
		return textfmt.Amount(in.Quiet, "replayed message") + " left the queue without a new failure, but nothing confirms success"
	}
	return "It has no failed messages left"
}

// endKind is the kind of the notification that ends the incident.
func (in Incident) endKind() string {
	if in.Unreported > 0 {
		return NoNews
	}
	return Over
}

// Ending is [Incident.Ending] with what the entry has recorded meanwhile. A backlog also vanishes when its messages are
// deleted or dead-lettered, and then the text must not say that the queue has caught up.
func (e *Entry) Ending() string {
	in := e.Incident

	// A queue's state can change without a new alarm. If the state is about new dead letters or held messages, or the
	// alarm was about held ones, word the end for the kind of alarm that people have got.
	if in.IsWave() || in.Kind == Held || e.alarmKind() == Held {
		in.Kind = e.alarmKind()
	}
	if e.DeadLetterEnding != "" {
		in.Group = "" // omits the sentence about a replay, since DeadLetterEnding says how many messages wait
	}
	if in.Dismissal != "" || in.Unchecked {
		return in.Ending()
	}
	if in.IsWave() {
		return e.DeadLetterEnding
	}
	text := in.Ending()
	if losses := e.losses(); len(losses) > 0 {
		text = strings.Replace(text, caughtUp, "Messages no longer wait too long", 1)
		text = strings.TrimSuffix(text, mayNeedReplay) + ". " + strings.Join(losses, ". ")
	}
	if e.Learnt != "" {
		text += ". " + e.Learnt
	}
	return text
}

// losses returns sentences about the messages that have left the queue unprocessed during its incident.
func (e *Entry) losses() (all []string) {
	switch {
	case e.HasLost:
		all = append(all, "The broker has deleted unread messages meanwhile")
	case e.MayHaveLost:
		all = append(all, "The broker may have dropped messages meanwhile")
	}
	switch {
	case e.DeadLetterEnding != "":
		all = append(all, e.DeadLetterEnding)
	case e.DeadLettersMayBeLive:
		all = append(all, "Meanwhile "+e.DeadLettersIn+", whose name suggests failures, got new messages")
	case e.DeadLettersIn != "":
		all = append(all, "Meanwhile "+e.DeadLettersIn+" got new dead letters")
	}
	return all
}
