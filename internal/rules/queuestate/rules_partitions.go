package queuestate

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// These are the causes of a standstill that only partitions show. Kafka does not say when a group has last committed, so
// they claim only that an offset has stayed.

// commitIsAlike is the harmless cause of a partition that stands still. No broker can prove it.
const commitIsAlike = "a slow batch looks the same, and so does a commit that is behind: if the service's log shows these records as done, " +
	"the next commit clears the lag, and a restart runs them again"

// standing returns the partitions with records that have not moved since this one stopped, the oldest record first.
func (s standstill) standing() []queuePart {
	all := slices.DeleteFunc(s.track.Waits.parts(), func(p queuePart) bool {
		return p.partition == nil || p.partition != s.part.partition && (p.size() == 0 || s.hasMovedSinceStop(p))
	})
	slices.SortStableFunc(all, func(a, b queuePart) int { return cmp.Compare(b.partition.age, a.partition.age) })
	return all
}

// hasMovedSinceStop also holds for a partition whose records are too new to tell.
func (s standstill) hasMovedSinceStop(p queuePart) bool {
	stoodFor := s.timer.stoodFor(p)
	return stoodFor < s.stoodFor*2/3 && (p.MovedAt > 0 || stoodFor < commitTime)
}

// position is the offset of the first unfinished record. Without a commit, the backlog begins where the watch did.
func (p *partition) position() int64 { return p.Offset.Or(p.FirstEnd) }

func (s standstill) describePartitions() (lines []string) {
	if s.part.partition == nil {
		return nil
	}
	all := s.standing()
	for _, one := range all[:min(len(all), maxPartitionsNamed)] {
		p := one.partition
		line := fmt.Sprintf("partition %s stays at offset %d", p.Name, p.position())
		if p.age > 0 {
			line += ", whose record is " + textfmt.Age(p.age) + " old"
		}
		if p.Owner != "" {
			line += "; its owner is " + p.Owner
		}
		lines = append(lines, line)
	}
	return lines
}

func (p queuePart) isBehindTransaction() bool {
	return p.partition != nil && 2*p.partition.Blocked > p.size()
}

func (s standstill) openTransaction() finding {
	p := s.part.partition
	if !s.part.isBehindTransaction() {
		return finding{}
	}
	reason := fmt.Sprintf("An open transaction has kept %s of partition %s waiting for %s", textfmt.Amount(s.part.size(), "message"), p.Name, s.age())
	f := finding{reason: reason, isHarmlessAlike: true}
	return f.advising("Find its producer with kafka-transactions.sh describe-producers: the consumer is not at fault").
		unless("a healthy producer looks the same while its transaction lasts: run this again, and compare the offset")
}

// whyMembersLeave names the two causes for which consumers leave a group. Kafka cannot tell them apart.
const whyMembersLeave = "Members leave if they crash, or if a batch outlasts max.poll.interval.ms. The service's log says which"

func (s standstill) membersLeave() finding {
	if s.part.partition == nil || s.track.clientsLeft == 0 {
		return finding{}
	}
	steps := append([]string{"If a batch takes too long, raise max.poll.interval.ms, or lower max.poll.records."},
		s.stepsToPark("If it crashes on a record, see that one and park it:")...)
	return s.nothingFinished(textfmt.Count(s.track.clientsLeft, "member")+" left the group meanwhile").advising(whyMembersLeave, steps...).
		unless("a deploy looks the same")
}

// stoppedMember blames a member if all its partitions with records stand still. One bad record would stop only one.
func (s standstill) stoppedMember() finding {
	if s.part.partition == nil || s.part.partition.Owner == "" {
		return finding{}
	}
	owner := s.part.partition.Owner
	isOfOthers := func(p queuePart) bool { return p.partition == nil || p.partition.Owner != owner }
	standing := len(slices.DeleteFunc(s.standing(), isOfOthers))
	works := slices.ContainsFunc(s.track.Waits.parts(), func(p queuePart) bool {
		return !isOfOthers(p) && time.Unix(p.partition.CommittedAt, 0).After(s.now.Add(-s.stoodFor*2/3))
	})
	if standing < 2 || works {
		return finding{}
	}
	f := finding{reason: fmt.Sprintf("The member %s has records in %d partitions, and all of them have stood still, for up to %s", owner, standing, s.age())}
	f.mayBeNormal = !s.timer.standsStillAlone(s.part)
	if s.track.putOff().failed > 0 && !s.hasRecentSuccess() { // so it does finish calls
		return f.advising(failedCallsAdvice).unless(slowCallIsAlike)
	}
	return f.advising("Restart that member: it hangs, or no longer fetches",
		s.stepsToPark("If it then stops at the same offset, and its log shows that it fails there, see that record and park it:")...).unless(commitIsAlike)
}

func (s standstill) stoppedPartition() finding {
	p := s.part.partition
	if p == nil {
		return finding{}
	}
	f := finding{reason: fmt.Sprintf("Partition %s has stood at offset %d for %s, with %s, while others move", p.Name, p.position(), s.age(), textfmt.Amount(s.part.size(), "message"))}
	switch hasNoOwner := !slices.ContainsFunc(s.track.Waits.Partitions, func(other partition) bool { return other.Owner != "" }); {
	case s.timer.standsStillAlone(s.part):
		f.advice = "Check that record with holdfast park, and the member that has the partition: more consumers do not help"
	case hasNoOwner: // no handler is known to be at work
		return s.unexplained()
	default:
		f = s.nothingFinished("")
		f.advice = fmt.Sprintf("Search the service's log for offset %d of partition %s. If a handler hangs, restart the service", p.position(), p.Name)
		f.steps = []string{"If a batch outlasts max.poll.interval.ms, raise that, or lower max.poll.records."}
	}
	f.steps = append(f.steps, s.stepsToPark("If the log shows that it fails on the record again and again, see that one and park it:")...)
	return f.unless(commitIsAlike)
}
