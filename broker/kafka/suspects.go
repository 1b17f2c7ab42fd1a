package kafka

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/queues"
)

const (
	// commitAge is two of Kafka's default commit intervals. A younger record may only wait for the next commit.
	commitAge = 10 * time.Second

	// suspectAge is two of the longest usual intervals: Kafka Connect commits once a minute.
	suspectAge = 2 * time.Minute
)

// FindSuspects is for holdfast park. It names the records at which another client's group stands, and chooses none of
// them: a commit can lag behind its consumer, so only the service's log says which record fails.
func (b *Broker) FindSuspects(ctx context.Context, search queues.Search) (*queues.Suspects, error) {
	s := &suspectSearch{broker: b, Search: search, records: map[string]waitingRecord{}}
	if err := s.describeGroup(ctx); err != nil {
		return nil, err
	}
	find := s.findStanding
	if !search.IsEmpty() {
		find = s.findSelected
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

	// These are seen while the group is watched.
	sawMembers, sawLeave, sawJoin bool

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
	if s.isConsumedByHoldfast() {
		return unsupported("parking by hand for %v: Holdfast consumes it, and parks by itself", src)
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
		p.gone.add(0, commit.At)
	}
	return err
}

// isConsumedByHoldfast goes by the members, and without any by the commits. Those on Holdfast's own topics outlast a
// change of client, so they do not stop a person who selects records.
func (s *suspectSearch) isConsumedByHoldfast() bool {
	isOwn := func(topic string, topics []string) bool {
		return topic != s.group.replayTopic() && hasCopiesFor(topic, s.group.group, topics)
	}
	if s.members.include(s.group.topic) {
		return slices.ContainsFunc(s.members, func(m memberInfo) bool {
			return slices.ContainsFunc(m.topics, func(topic string) bool { return isOwn(topic, m.topics) })
		})
	}
	for _, commit := range s.group.commits.Sorted() {
		if commit.Topic == s.group.topic && hasLedger(commit.At, commit.Metadata) || s.IsEmpty() && isOwn(commit.Topic, []string{s.group.topic}) {
			return true
		}
	}
	return false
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

func (s *suspectSearch) suspect(r waitingRecord, as queues.Suspect) queues.Suspect {
	as.ID = suspectID(r)
	as.Stored = r.stored(s.Queue)
	s.records[as.ID] = r
	return as
}

// heads returns the first uncommitted record of each partition, oldest first.
func (s *suspectSearch) heads(ctx context.Context) (heads []waitingRecord, err error) {
	for _, p := range s.logs {
		s.broker.logs.waitingIn(ctx, p)(func(r waitingRecord, failed error) bool {
			err = cmp.Or(err, failed)
			if failed == nil && (!s.Unasked || time.Since(r.Timestamp) >= commitAge) {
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
		return !slices.Contains(standing, r) && s.waited(r) > s.Observe+commitAge
	})
	for _, r := range standing {
		head := s.suspect(r, queues.Suspect{Why: s.describeHead(r)})
		if s.rejoins() || s.sawMembers && s.waited(r) >= suspectAge {
			s.found.Messages = append(s.found.Messages, head)
		} else {
			s.found.Heads = append(s.found.Heads, head)
		}
	}
	s.explain(catchesUp)
	return nil
}

func (s *suspectSearch) rejoins() bool { return s.sawLeave && s.sawJoin }

// waited is at least the time of the look, because a producer may choose any timestamp.
func (s *suspectSearch) waited(r waitingRecord) time.Duration {
	if r.Timestamp.UnixMilli() <= 0 {
		return s.Observe
	}
	return max(time.Since(r.Timestamp), s.Observe)
}

func (s *suspectSearch) describeHead(r waitingRecord) string {
	why := fmt.Sprintf("partition %d stands at this record, with %s behind it", r.Partition, textfmt.Amount(r.log.to-r.Offset-1, "offset"))
	if r.Timestamp.UnixMilli() > 0 {
		why += ". It is " + textfmt.Age(max(time.Since(r.Timestamp), 0)) + " old"
	}
	if !s.isKnownToWait(r) {
		why += ". The group has no offset there, and may have started later"
	}
	return why
}

func (s *suspectSearch) explain(catchesUp bool) {
	switch {
	case !s.sawMembers:
		s.doubt("no consumer was seen: a service that is stopped looks the same as one that crashes on a record")
	case len(s.found.Messages) == 0:
		s.doubt("a healthy group may commit only once a minute, so this says nothing until a record has waited for %s", textfmt.Age(suspectAge))
	case s.rejoins():
		s.found.Evidence = []string{"consumers have left and joined the group without moving on, as after a crash"}
	case catchesUp:
		s.doubt("the group is working off a backlog in other partitions, so these may only wait for their turn")
	case s.Observe > 0:
		s.found.Evidence = []string{"its consumers run, and have not moved on in " + textfmt.Age(s.Observe)}
		s.doubt("a slow handler, or a backlog with rare commits, looks the same")
	}
	if len(s.found.Messages) > 0 || !s.Unasked {
		s.doubt("Kafka knows only the last commit. A client that commits now and then, or in batches, may fail on a later record: its log says which")
	}
}

// hasOtherMember reports whether one of these is not among those.
func hasOtherMember(these, those groupMembers) bool {
	return slices.ContainsFunc(these, func(m memberInfo) bool {
		return !slices.ContainsFunc(those, func(other memberInfo) bool { return other.id == m.id })
	})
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
		s.sawLeave = s.sawLeave || hasOtherMember(s.members, members)
		s.sawJoin = s.sawJoin || hasOtherMember(members, s.members)
		s.sawMembers = s.sawMembers || len(members) > 0
		s.members = members
		standing = slices.DeleteFunc(standing, func(r waitingRecord) bool {
			commit, _ := commits.Lookup(r.Topic, r.Partition)
			return commit.At > r.Offset
		})
	}
	return standing, nil
}
