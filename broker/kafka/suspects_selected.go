package kafka

// This section finds the records that a person has selected. Parking a record commits past it. So the uncommitted
// records before it in its partition are displaced: they must be parked too, or they would be skipped.

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// positionPatterns match a record's position as [TOPIC-]PARTITION@OFFSET, like a suspect's id, or as
// TOPIC/PARTITION/OFFSET[@TIMESTAMP], like the message id that holdfast peek prints. The limits on digits make the
// partition fit an int32, and the offset an int64.
var positionPatterns = []*regexp.Regexp{
	regexp.MustCompile(`^(?:([\w.-]+)-)?(\d{1,9})@(\d{1,18})$`),
	regexp.MustCompile(`^([\w.-]+)/(\d{1,9})/(\d{1,18})(?:@\d+)?$`),
}

type recordPosition struct {
	partitionID
	offset int64
}

// parsePosition reads the position in an id. It returns false for an id that names no position in the topics of this
// queue, such as a producer's own.
func (s *suspectSearch) parsePosition(id string) (recordPosition, bool) {
	for _, pattern := range positionPatterns {
		if parts := pattern.FindStringSubmatch(id); parts != nil {
			partition, _ := strconv.ParseInt(parts[2], 10, 32) // the pattern has checked both
			offset, _ := strconv.ParseInt(parts[3], 10, 64)
			topic := cmp.Or(parts[1], s.group.topic)
			return recordPosition{partitionID{topic, int32(partition)}, offset}, topic == s.group.topic || topic == s.group.replayTopic()
		}
	}
	return recordPosition{}, false
}

// idsOf returns the ways to name r by its position.
func (s *suspectSearch) idsOf(r waitingRecord) []string {
	ids := []string{suspectID(r), positionOf(r.Record), fmt.Sprintf("%s/%d/%d", r.Topic, r.Partition, r.Offset)}
	if r.Topic == s.group.topic {
		ids = append(ids, fmt.Sprintf("%d@%d", r.Partition, r.Offset))
	}
	return ids
}

// recordSelection applies a person's selection. It reads the partitions in the same order as holdfast peek, so that
// both number the records alike.
type recordSelection struct {
	*suspectSearch
	picker   *queues.Picker // its Wanted has the ids that are not found yet
	position int            // the number of the next record, or queues.NoPosition once some were left out
}

// findSelected adds the selected records to s.found, and lists the ids that match none in s.found.Missing. An id that
// names a partition which its topic lacks is an error.
func (s *suspectSearch) findSelected(ctx context.Context) error {
	s.IDs = slices.Compact(slices.Sorted(slices.Values(s.IDs)))
	selection := &recordSelection{suspectSearch: s, picker: s.NewPicker()}
	for _, id := range selection.picker.Wanted {
		at, known := s.parsePosition(id)
		if known && !slices.ContainsFunc(s.logs, func(p *partitionLog) bool { return at.partitionID == partitionID{p.topic, p.partition} }) {
			return fmt.Errorf("%w: kafka: queue %s has no partition %d of topic %.100q", broker.ErrConfig, s.Queue, at.index, at.topic)
		}
	}
	for _, p := range s.logs {
		if err := selection.searchPartition(ctx, *p); err != nil {
			return err
		}
	}
	s.found.Missing = selection.picker.Wanted
	return nil
}

// lastWanted returns the highest offset of p that an id names, or -1. anywhere is true if the selection is not only by
// position, so that any record may match.
func (s *recordSelection) lastWanted(p *partitionLog) (last int64, anywhere bool) {
	last = -1
	anywhere = len(s.picker.Wanted) == 0 && !s.picker.Done() // a selection without ids
	for _, id := range s.picker.Wanted {
		at, known := s.parsePosition(id)
		anywhere = anywhere || !known
		if known && at.partitionID == (partitionID{p.topic, p.partition}) && at.offset < p.to {
			last = max(last, at.offset)
		}
	}
	return last, anywhere
}

// searchPartition adds the selected records of p to the result, with those that they displace.
func (s *recordSelection) searchPartition(ctx context.Context, p partitionLog) error {
	last, anywhere := s.lastWanted(&p)
	// Read no further than the last record that an id names. If none names one here, last is -1 and nothing is read.
	if !anywhere {
		p.to = last + 1 // p is a copy
	}
	var passed []waitingRecord           // since the last selected record
	displacement := queues.BeforeCulprit // why a displaced record is parked: it lies before the first selected one, or behind it
	read := 0
	for r, err := range s.broker.logs.waitingIn(ctx, &p) {
		if err != nil || s.picker.Done() {
			return err
		}
		if read == queues.MaxSelected {
			return s.giveUp(r, last)
		}
		read++
		if !s.pick(r) {
			passed = append(passed, r)
			continue
		}
		for _, earlier := range passed { // a commit passes them too
			displaced := queues.Suspect{Chosen: true, Displaced: displacement, DisplacedError: displacement.At(earlier.Partition, earlier.Offset)}
			s.found.Messages = append(s.found.Messages, s.suspect(earlier, displaced))
		}
		s.found.Messages = append(s.found.Messages, s.suspect(r, queues.Suspect{Chosen: true}))
		passed = nil
		displacement = queues.BehindCulprit
	}
	return nil
}

// pick numbers r, and reports whether it is selected.
func (s *recordSelection) pick(r waitingRecord) bool {
	m := r.stored(s.Queue)
	m.Position = s.position
	if s.position != queues.NoPosition {
		s.position++
	}
	return s.picker.Pick(m, s.idsOf(r)...)
}

// giveUp ends the search of a partition at r, after too many records. That is an error if an id names r or a later
// record.
func (s *recordSelection) giveUp(r waitingRecord, lastWanted int64) error {
	if lastWanted >= r.Offset {
		return fmt.Errorf("%w: kafka: more than %d uncommitted records come before offset %d, and each would be parked too", broker.ErrConfig, queues.MaxSelected, lastWanted)
	}
	s.addCaveat("only the first %d uncommitted records of %s-%d were read", queues.MaxSelected, r.Topic, r.Partition)
	// The unread records were not counted, so those of later partitions cannot be numbered.
	s.position = queues.NoPosition
	return nil
}
