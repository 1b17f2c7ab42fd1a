package kafka

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

const (
	// suspectAge is two of Kafka's default commit intervals. A younger record may only wait for the next commit.
	suspectAge = 10 * time.Second

	// maxPassed is the most records of a partition that are parked to get past one.
	maxPassed = 10_000
)

// FindSuspects is for holdfast park. It names the records at which another client's group stands.
func (b *Broker) FindSuspects(ctx context.Context, search queues.Search) (*queues.Suspects, error) {
	s := &suspectSearch{broker: b, Search: search, records: map[string]waitingRecord{}}
	if err := s.describeGroup(ctx); err != nil {
		return nil, err
	}
	find := s.findStanding
	if len(search.IDs) > 0 {
		find = s.findNamed
	}
	if err := find(ctx); err != nil {
		return nil, err
	}
	p := &recordParker{broker: b, group: s.group, chosen: s.found.Chosen(), records: s.records}
	s.found.Park = p.park
	s.found.Check = func(ctx context.Context) error { return p.prepareTopic(ctx, validateOnly) }
	if len(p.chosen) > 0 && len(s.members) > 0 {
		s.found.Stopped = p.isGroupEmpty
	}
	if len(p.chosen) > 0 && b.cluster.onlyCommits(ctx, s.group.group) {
		s.doubt("its client does not join the group, so stop it yourself first. A client that keeps its own offsets, as Flink does, reads a parked record all the same")
	}
	return &s.found, nil
}

type suspectSearch struct {
	queues.Search
	broker  *Broker
	group   sourceInfo
	members groupMembers
	logs    []*partitionLog // without what is committed

	sawMembers, rejoins bool

	found   queues.Suspects
	records map[string]waitingRecord // by the ids of the suspects
}

func (s *suspectSearch) doubt(format string, args ...any) {
	s.found.Doubts = append(s.found.Doubts, fmt.Sprintf(format, args...))
}

func (s *suspectSearch) describeGroup(ctx context.Context) error {
	c := s.broker.cluster
	src, err := parseSource(s.Queue)
	if err != nil {
		return err
	}
	if src.several() {
		return unsupported("a list of topics here: name one, as in TOPIC/GROUP")
	}
	if s.members, err = c.describeMembers(ctx, src.group); err != nil {
		return err
	}
	describe := c.describeSource
	switch groups, _ := c.listGroups(ctx); groups[src.group].ProtocolType { // without the list, a group needs offsets
	case "share":
		return unsupported("parking by hand for a share group, whose delivery limit ends each loop")
	case "consumer": // it may fail before its first commit
		describe = c.lookUpSource
	}
	if s.group, err = describe(ctx, src); err != nil {
		return err
	}
	s.sawMembers = len(s.members) > 0
	return s.listUncommitted(ctx, src)
}

func (s *suspectSearch) listUncommitted(ctx context.Context, src source) (err error) {
	s.logs, err = s.broker.logs.list(ctx, src.topic)
	if err == nil && validTopic(src.replayTopic()) { // a copy can block it too
		replays, unread := s.broker.logs.list(ctx, src.replayTopic())
		s.logs = append(s.logs, replays...)
		if !isAbsent(unread) {
			err = unread
		}
	}
	for _, p := range s.logs {
		commit, _ := s.group.commits.Lookup(p.topic, p.partition)
		if hasLedger(commit.At, commit.Metadata) && !s.hasOtherClient() {
			return unsupported("parking by hand for %v: Holdfast consumes it, and parks by itself", src)
		}
		p.gone.add(0, commit.At)
	}
	return err
}

// hasOtherClient reports whether a group that Holdfast has consumed now runs without it.
func (s *suspectSearch) hasOtherClient() bool {
	return s.members.include(s.group.topic) && !slices.ContainsFunc(s.members, func(m memberInfo) bool {
		return slices.ContainsFunc(m.topics, func(topic string) bool {
			return topic != s.group.replayTopic() && hasCopiesFor(topic, s.group.group, m.topics)
		})
	})
}

// isKnownToWait is false if the group may have started after r.
func (s *suspectSearch) isKnownToWait(r waitingRecord) bool {
	_, committed := s.group.commits.Lookup(r.Topic, r.Partition)
	return committed || r.Topic == s.group.replayTopic()
}

// suspectID is the form in which Spring logs a record.
func suspectID(r waitingRecord) string {
	return fmt.Sprintf("%s-%d@%d", r.Topic, r.Partition, r.Offset)
}

var suspectIDPattern = regexp.MustCompile(`^(?:(.+)-)?(\d{1,9})@(\d{1,18})$`)

func (s *suspectSearch) add(r waitingRecord, as queues.Suspect) {
	as.ID = suspectID(r)
	as.Stored = r.stored(s.Queue)
	s.records[as.ID] = r
	s.found.Messages = append(s.found.Messages, as)
}

// heads returns the first uncommitted record of each partition, oldest first.
func (s *suspectSearch) heads(ctx context.Context) (heads []waitingRecord, err error) {
	for _, p := range s.logs {
		s.broker.logs.waitingIn(ctx, p)(func(r waitingRecord, failed error) bool {
			err = cmp.Or(err, failed)
			if failed == nil && (!s.Unasked || time.Since(r.Timestamp) >= suspectAge) {
				heads = append(heads, r)
			}
			return false
		})
	}
	slices.SortStableFunc(heads, func(a, b waitingRecord) int { return a.Timestamp.Compare(b.Timestamp) })
	return heads, err
}

func (s *suspectSearch) findStanding(ctx context.Context) error {
	heads, err := s.heads(ctx)
	if err != nil {
		return err
	}
	standing, err := s.observe(ctx, heads)
	if err != nil || len(standing) == 0 {
		return err
	}
	catchesUp := slices.ContainsFunc(heads, func(r waitingRecord) bool {
		return !slices.Contains(standing, r) && time.Since(r.Timestamp) > s.Observe+suspectAge
	})
	s.explain(standing[0], catchesUp)
	alone := len(standing) == 1
	for _, r := range standing {
		why := fmt.Sprintf("partition %d stands at this record, with %s behind it", r.Partition, textfmt.Amount(r.log.to-r.Offset-1, "offset"))
		if r.Timestamp.UnixMilli() > 0 {
			why += ". It is " + textfmt.Age(max(time.Since(r.Timestamp), 0)) + " old"
		}
		if !s.isKnownToWait(r) {
			why += ". The group has no offset there, and may have started later"
		}
		chosen := alone && !catchesUp && (s.isKnownToWait(r) || s.rejoins)
		s.add(r, queues.Suspect{Why: why, Chosen: chosen, Likely: chosen && (s.rejoins || s.sawMembers && s.Observe >= time.Minute)})
	}
	return nil
}

func (s *suspectSearch) explain(oldest waitingRecord, catchesUp bool) {
	switch {
	case catchesUp:
		s.doubt("the group is working off a backlog in other partitions, so these may only wait for their turn")
	case s.rejoins:
		s.found.Evidence = []string{"its consumers keep leaving and joining the group, as after a crash"}
	case !s.sawMembers:
		s.doubt("no consumer was seen: a service that is stopped looks the same as one that crashes on a record")
	case s.Observe > 0:
		s.found.Evidence = []string{"its consumers run, and have not moved on in " + textfmt.Age(s.Observe)}
		s.doubt("a handler that is only slow looks the same")
	}
	s.doubt("a client that commits in batches may fail on a later record. If its log names another offset, give that one, as in %s-%d@OFFSET", oldest.Topic, oldest.Partition)
}

// observe returns the records that the group does not pass meanwhile.
func (s *suspectSearch) observe(ctx context.Context, heads []waitingRecord) (standing []waitingRecord, err error) {
	const interval = 250 * time.Millisecond
	standing = slices.Clone(heads)
	for began := time.Now(); len(standing) > 0 && time.Since(began) < s.Observe; {
		if !wait.Sleep(ctx, interval) {
			return nil, ctx.Err()
		}
		commits, unread := s.broker.cluster.groupOffsets(ctx, s.group.group)
		members, err := s.broker.cluster.describeMembers(ctx, s.group.group)
		if err = cmp.Or(unread, err); err != nil {
			return nil, err
		}
		s.rejoins = s.rejoins || len(members) != len(s.members)
		s.sawMembers = s.sawMembers || len(members) > 0
		s.members = members
		standing = slices.DeleteFunc(standing, func(r waitingRecord) bool {
			commit, _ := commits.Lookup(r.Topic, r.Partition)
			return commit.At > r.Offset
		})
	}
	return standing, nil
}

func (s *suspectSearch) findNamed(ctx context.Context) error {
	offsets := make([][]int64, len(s.logs))
	for _, id := range s.IDs {
		parts := suspectIDPattern.FindStringSubmatch(id)
		if parts == nil {
			return fmt.Errorf("%w: kafka: name a record as %s-PARTITION@OFFSET, not %.100q", broker.ErrConfig, s.group.topic, id)
		}
		partition, _ := strconv.Atoi(parts[2]) // the pattern has checked both
		offset, _ := strconv.ParseInt(parts[3], 10, 64)
		topic := cmp.Or(parts[1], s.group.topic)
		i := slices.IndexFunc(s.logs, func(p *partitionLog) bool { return p.topic == topic && int(p.partition) == partition })
		if i < 0 {
			return fmt.Errorf("%w: kafka: queue %s has no partition %d of topic %.100q", broker.ErrConfig, s.Queue, partition, topic)
		}
		offsets[i] = append(offsets[i], offset)
	}
	for i, named := range offsets {
		if len(named) == 0 {
			continue
		}
		if err := s.addUpTo(ctx, *s.logs[i], named); err != nil {
			return err
		}
	}
	return nil
}

// addUpTo chooses the named records, and all uncommitted ones before them: a commit passes those too.
func (s *suspectSearch) addUpTo(ctx context.Context, p partitionLog, named []int64) error {
	last := slices.Max(named)
	p.to = min(p.to, last+1)
	var records []waitingRecord
	for r, err := range s.broker.logs.waitingIn(ctx, &p) {
		if err != nil {
			return err
		}
		if len(records) == maxPassed {
			return fmt.Errorf("%w: kafka: more than %d uncommitted records come before offset %d, and each would be parked too", broker.ErrConfig, maxPassed, last)
		}
		records = append(records, r)
	}
	if len(records) == 0 || records[len(records)-1].Offset != last {
		s.doubt("no record waits for the group at offset %d of partition %d", last, p.partition)
		return nil
	}
	for _, r := range records {
		s.add(r, queues.Suspect{Chosen: true, InWay: !slices.Contains(named, r.Offset)})
	}
	return nil
}
