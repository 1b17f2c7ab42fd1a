package kafka

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

// A record's place is written as in a suspect's id, or as in the message id that peek prints.
var placePatterns = []*regexp.Regexp{
	regexp.MustCompile(`^(?:([\w.-]+)-)?(\d{1,9})@(\d{1,18})$`),
	regexp.MustCompile(`^([\w.-]+)/(\d{1,9})/(\d{1,18})(?:@\d+)?$`),
}

type recordPlace struct {
	partitionID
	offset int64
}

// placeOf returns false for an id that says nothing about the topics of this queue, such as a producer's.
func (s *suspectSearch) placeOf(id string) (recordPlace, bool) {
	for _, pattern := range placePatterns {
		if parts := pattern.FindStringSubmatch(id); parts != nil {
			partition, _ := strconv.ParseInt(parts[2], 10, 32) // the pattern has checked both
			offset, _ := strconv.ParseInt(parts[3], 10, 64)
			topic := cmp.Or(parts[1], s.group.topic)
			return recordPlace{partitionID{topic, int32(partition)}, offset}, topic == s.group.topic || topic == s.group.replayTopic()
		}
	}
	return recordPlace{}, false
}

// idsOf returns the ways to name r by its place.
func (s *suspectSearch) idsOf(r waitingRecord) []string {
	ids := []string{suspectID(r), positionOf(r.Record), fmt.Sprintf("%s/%d/%d", r.Topic, r.Partition, r.Offset)}
	if r.Topic == s.group.topic {
		ids = append(ids, fmt.Sprintf("%d@%d", r.Partition, r.Offset))
	}
	return ids
}

// recordSelection reads the partitions in the order of a browse, so that positions agree with peek's.
type recordSelection struct {
	*suspectSearch
	picker   *queues.Picker
	position int
}

func (s *suspectSearch) findSelected(ctx context.Context) error {
	s.IDs = slices.Compact(slices.Sorted(slices.Values(s.IDs)))
	selection := &recordSelection{suspectSearch: s, picker: s.NewPicker()}
	for _, id := range selection.picker.Wanted {
		at, known := s.placeOf(id)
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

// lastWanted returns the highest offset of p that an id names, or -1. anywhere says that any record may be selected.
func (s *recordSelection) lastWanted(p *partitionLog) (last int64, anywhere bool) {
	last = -1
	anywhere = len(s.picker.Wanted) == 0 && !s.picker.Done()
	for _, id := range s.picker.Wanted {
		at, known := s.placeOf(id)
		anywhere = anywhere || !known
		if known && at.partitionID == (partitionID{p.topic, p.partition}) && at.offset < p.to {
			last = max(last, at.offset)
		}
	}
	return last, anywhere
}

func (s *recordSelection) searchPartition(ctx context.Context, p partitionLog) error {
	last, anywhere := s.lastWanted(&p)
	if !anywhere {
		p.to = last + 1
	}
	var passed []waitingRecord // since the last selected record
	displacement := queues.BeforeCulprit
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

func (s *recordSelection) pick(r waitingRecord) bool {
	m := r.stored(s.Queue)
	m.Position = s.position
	if s.position != queues.NoPosition {
		s.position++
	}
	return s.picker.Pick(m, s.idsOf(r)...)
}

// giveUp ends the search of a partition at r.
func (s *recordSelection) giveUp(r waitingRecord, lastWanted int64) error {
	if lastWanted >= r.Offset {
		return fmt.Errorf("%w: kafka: more than %d uncommitted records come before offset %d, and each would be parked too", broker.ErrConfig, queues.MaxSelected, lastWanted)
	}
	s.doubt("only the first %d uncommitted records of %s-%d were read", queues.MaxSelected, r.Topic, r.Partition)
	s.position = queues.NoPosition
	return nil
}
