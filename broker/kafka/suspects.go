package kafka

// A group that uses another client can be blocked by one record on which it always fails. holdfast park lets a person
// move that record to a parked topic, and commit past it. To find the suspects for that, the driver watches the head of
// each partition, its first uncommitted record, to see whether the group gets past it.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// FindSuspects names the records at which another client's group stands, for holdfast park. It chooses none unless
// search has a person's selection: a commit can lag behind its consumer, so only the service's log says which record
// fails.
func (b *Broker) FindSuspects(ctx context.Context, search queues.Search) (*queues.Suspects, error) {
	s := &suspectSearch{broker: b, Search: search, records: map[string]waitingRecord{}}
	if err := s.describeGroup(ctx); err != nil {
		return nil, err
	}
	find := s.findStanding
	if !search.IsEmpty() { // a person has selected records
		find = s.findSelected
	}
	if err := find(ctx); err != nil {
		return nil, err
	}
	// The search parks nothing. It gives the caller functions to do that (Park), and to try the parked topic first
	// (Check).
	p := &recordParker{broker: b, group: s.group, chosen: s.found.Chosen(), records: s.records}
	s.found.Park = p.park
	s.found.Check = func(ctx context.Context) error { return p.prepareTopic(ctx, validateOnly) }
	if len(p.chosen) > 0 && len(s.members) > 0 {
		s.found.Stopped = p.isGroupEmpty // the consumers must stop before a commit can be made for them
	}
	if len(p.chosen) > 0 && b.cluster.onlyCommits(ctx, s.group.group) {
		s.addCaveat("its client does not join the group, so stop it yourself first. A client that keeps its own offsets, as Flink does, reads a parked record all the same")
	}
	return &s.found, nil
}

// suspectSearch is the state of one [Broker.FindSuspects].
type suspectSearch struct {
	queues.Search
	broker  *Broker
	group   sourceInfo
	members groupMembers
	logs    []*partitionLog // without what is committed

	found   queues.Suspects
	records map[string]waitingRecord // by the ids of the suspects
}

// addCaveat notes, for the operator, a reason why the result may be wrong or incomplete.
func (s *suspectSearch) addCaveat(format string, args ...any) {
	s.found.Doubts = append(s.found.Doubts, fmt.Sprintf(format, args...))
}

// describeGroup looks up the group, its members and its uncommitted records. It refuses a group whose records cannot be
// parked by hand.
func (s *suspectSearch) describeGroup(ctx context.Context) error {
	c := s.broker.cluster
	src, err := parseSource(s.Queue)
	if err != nil {
		return err
	}
	if src.isMultiTopic() {
		return unsupported("a list of topics here: name one, as in TOPIC/GROUP")
	}
	if s.members, err = c.describeMembers(ctx, src.group); err != nil {
		return err
	}
	// describeSource normally refuses a group without offsets, and lookUpSource does not. The second is for a group
	// that Kafka lists as one of consumers. If the listing fails, no case matches.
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
	return s.listUncommitted(ctx, src)
}

// listUncommitted sets s.logs to the partitions of the source topic, and marks their committed offsets as gone. It adds
// those of the group's replay topic, through which replays can reach it, if that exists and may be read.
func (s *suspectSearch) listUncommitted(ctx context.Context, src source) (err error) {
	s.logs, err = s.broker.logs.list(ctx, src.topic)
	if err == nil && validTopic(src.replayTopic()) { // a replayed record in the group's replay topic can block it too
		replays, listErr := s.broker.logs.list(ctx, src.replayTopic())
		s.logs = append(s.logs, replays...)
		if !isMissingOrDenied(listErr) {
			err = listErr
		}
	}
	for _, p := range s.logs {
		commit, _ := s.group.commits.Lookup(p.topic, p.partition)
		p.gone.add(0, commit.At)
	}
	return err
}

// isConsumedByHoldfast reports whether the group's consumers are Holdfast's. It goes by the members' subscriptions, or
// by the commits if no member reads the source topic. Commits on Holdfast's own topics remain after a change to another
// client, so they are ignored if a person has selected records.
func (s *suspectSearch) isConsumedByHoldfast() bool {
	// isOwn recognises Holdfast's retry, hold and parked topics for the source topics given. The replay topic does not
	// count, since other clients read it.
	isOwn := func(topic string, topics []string) bool {
		return topic != s.group.replayTopic() && hasCopiesFor(topic, s.group.group, topics)
	}
	// If a member subscribes to the source topic, the group is running.
	if s.members.include(s.group.topic) {
		return slices.ContainsFunc(s.members, func(m memberInfo) bool {
			return slices.ContainsFunc(m.topics, func(topic string) bool { return isOwn(topic, m.topics) })
		})
	}
	for _, commit := range s.group.commits.Sorted() {
		committedByHoldfast := commit.Topic == s.group.topic && hasLedger(commit.At, commit.Metadata) // only Holdfast puts a ledger into the metadata
		onOwnTopic := isOwn(commit.Topic, []string{s.group.topic})
		ownTopicCounts := onOwnTopic && s.IsEmpty()
		if committedByHoldfast || ownTopicCounts {
			return true
		}
	}
	return false
}

// isKnownToWait reports whether the group has yet to process r. Without a commit in r's partition that is uncertain,
// since the group may have started after r. A record in its replay topic counts as waiting even then.
func (s *suspectSearch) isKnownToWait(r waitingRecord) bool {
	_, committed := s.group.commits.Lookup(r.Topic, r.Partition)
	return committed || r.Topic == s.group.replayTopic()
}

// suspectID is the form in which Spring logs a record.
func suspectID(r waitingRecord) string {
	return fmt.Sprintf("%s-%d@%d", r.Topic, r.Partition, r.Offset)
}

// suspect returns partial with the id and the content of r, and remembers r for parking.
func (s *suspectSearch) suspect(r waitingRecord, partial queues.Suspect) queues.Suspect {
	partial.ID = suspectID(r)
	partial.Stored = r.stored(s.Queue)
	s.records[partial.ID] = r
	return partial
}

// heads returns the first uncommitted record of each partition, oldest first. If the search only accompanies another
// command (Unasked), it leaves out records that may just wait for the next commit.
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

// findStanding watches the group, and reports the records that it does not get past. Such a record is a suspect
// (found.Messages) only if its partition has stalled, or if members come and go. The others are merely listed
// (found.Heads).
func (s *suspectSearch) findStanding(ctx context.Context) error {
	records, err := s.heads(ctx)
	if err != nil {
		return err
	}
	heads := make([]partitionHead, len(records))
	for i, r := range records {
		heads[i] = r.asHead()
	}
	w := newGroupWatch(s.group.group, s.members, heads)
	s.broker.cluster.watchGroups(ctx, s.Observe, w)
	if w.err != nil || len(w.standing) == 0 {
		return w.err
	}
	s.members = w.members
	// catchesUp becomes true if, during the watch, the group has committed past an old head of some partition.
	catchesUp := false
	for i, r := range records {
		switch head := heads[i]; {
		case !w.stands(head.partitionID):
			catchesUp = catchesUp || head.age > commitAge
		case w.sawRejoin() || w.hasStalled(head):
			s.found.Messages = append(s.found.Messages, s.suspect(r, queues.Suspect{Why: s.describeHead(r)}))
		default:
			s.found.Heads = append(s.found.Heads, s.suspect(r, queues.Suspect{Why: s.describeHead(r)}))
		}
	}
	s.explain(w, catchesUp)
	return nil
}

func (s *suspectSearch) describeHead(r waitingRecord) string {
	why := fmt.Sprintf("partition %d stands at this record, with %s behind it", r.Partition, textfmt.Amount(r.log.to-r.Offset-1, "offset"))
	if age := r.asHead().age; age > 0 {
		why += ". It is " + textfmt.Age(age) + " old"
	}
	if !s.isKnownToWait(r) {
		why += ". The group has no offset there, and may have started later"
	}
	return why
}

// explain says what the watch has shown, and what else would look the same. catchesUp means that the group has committed
// old records in other partitions meanwhile.
func (s *suspectSearch) explain(w *groupWatch, catchesUp bool) {
	switch {
	case !w.sawMembers:
		s.addCaveat("no consumer was seen: a service that is stopped looks the same as one that crashes on a record")
	case len(s.found.Messages) == 0:
		s.addCaveat("a healthy batch can take %s, so it is too early to tell whether the group is stuck", textfmt.Age(stallAge))
	case w.sawRejoin():
		s.found.Evidence = []string{"consumers have left and joined the group, and " + s.describeStandstill()}
		s.addCaveat("consumers leave if they crash, or if a batch outlasts max.poll.interval.ms. The service's log says which. " +
			"If it is the interval, the record may be healthy: raise the interval, or lower max.poll.records")
	case catchesUp:
		s.addCaveat("the group is working off a backlog in other partitions, so these may only wait for their turn")
	case s.Observe > 0: // the group was watched for some time
		s.found.Evidence = []string{"its consumers run, but " + s.describeStandstill()}
		s.addCaveat("a slow handler, a batch that outlasts max.poll.interval.ms, or a backlog with rare commits looks the same")
	}
	if len(s.found.Messages) > 0 || !s.Unasked {
		s.addCaveat("Kafka knows only the last commit. A client that commits now and then, or in batches, may fail on a later record: its log says which")
	}
}

// describeStandstill speaks only of the suspects' partitions, because the group may work well in the others.
func (s *suspectSearch) describeStandstill() string {
	subject := fmt.Sprintf("%d partitions have", len(s.found.Messages))
	if len(s.found.Messages) == 1 {
		subject = fmt.Sprintf("partition %d has", s.records[s.found.Messages[0].ID].Partition)
	}
	return subject + " not moved on in " + textfmt.Age(s.Observe)
}
