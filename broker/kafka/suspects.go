package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/base/wait"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
)

// A group that uses another client can be blocked by one record on which it always fails. holdfast park lets a person
// move that record to a parked topic, and commit past it. To find the suspects for that, the driver watches the head of
// each partition, its first uncommitted record, to see whether the group gets past it.

// FindSuspects names the records at which another client's group stands, for holdfast park. It chooses none unless
// search has a person's selection: a commit can lag behind its consumer, so only the service's log says which record
// fails. For a group of Holdfast's consumers, it names the records that wait in place.
func (b *Broker) FindSuspects(ctx context.Context, search queues.Search) (*queues.Suspects, error) {
	found, err := b.findSuspectsInPlace(ctx, search)
	if found != nil || err != nil && !errors.Is(err, broker.ErrPermission) {
		return found, err
	}
	found, otherErr := b.findSuspectsOfOtherClient(ctx, search)
	if errors.Is(otherErr, broker.ErrUnsupported) { // the group may be Holdfast's, so the denial matters
		return nil, cmp.Or(err, otherErr)
	}
	return found, otherErr
}

func (b *Broker) findSuspectsOfOtherClient(ctx context.Context, search queues.Search) (*queues.Suspects, error) {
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
		return unsupported("parking by hand for %v: Holdfast consumes it, and parks by itself. No failed record waits ahead of its key", src)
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
func (at recordPosition) suspectID() string {
	return fmt.Sprintf("%s-%d@%d", at.topic, at.index, at.offset)
}

func suspectID(r waitingRecord) string {
	return recordPosition{partitionID{r.Topic, r.Partition}, r.Offset}.suspectID()
}

// suspect returns partial with the id and the content of r, and remembers r for parking.
func (s *suspectSearch) suspect(r waitingRecord, partial queues.Suspect) queues.Suspect {
	partial.ID = suspectID(r)
	partial.Stored = s.broker.formats.Attach(r.stored(s.Queue))
	s.records[partial.ID] = r
	return partial
}

// heads returns the first uncommitted record of each partition, oldest first. If the search only accompanies another
// command (Unasked), it leaves out records that may just wait for the next commit.
func (s *suspectSearch) heads(ctx context.Context) (heads []waitingRecord, err error) {
	for _, p := range s.logs {
		if s.group.isCommitDeleted(p) { // the group has never reached its first record
			s.addCaveat("the commit in partition %d is outside the log, so no record is known to block it: see holdfast queue %s", p.partition, textfmt.ShellOperands(s.Queue))
			continue
		}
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
	s.broker.cluster.watchGroup(ctx, s.Observe, w)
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
		s.addCaveat("a slow handler, a batch that outlasts max.poll.interval.ms, or a backlog with rare commits looks the same. So do records that are done, and whose commit is behind")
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

// This section finds the records that a person has selected. Parking a record commits past it. So the uncommitted
// records before it in its partition are displaced: they must be parked too, or they would be skipped.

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
	m := s.broker.formats.Attach(r.stored(s.Queue))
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

// This section parks the chosen records: it copies them to the queue's parked topic, and then commits past them for the
// stopped group.

// rejoinWait is how long a commit waits for a consumer that has come back during the copies.
const rejoinWait = 2 * time.Minute

// recordParker parks the chosen records. In each partition they follow the group's commit without a gap.
type recordParker struct {
	broker  *Broker
	group   sourceInfo
	chosen  []queues.Suspect
	records map[string]waitingRecord
}

func (p *recordParker) isGroupEmpty(ctx context.Context) (bool, error) {
	members, err := p.broker.cluster.describeMembers(ctx, p.group.group)
	return len(members) == 0, err
}

// prepareTopic creates and checks the parked topic. It makes no retry topic, because replays would then go there, and
// the group's client does not read it.
func (p *recordParker) prepareTopic(ctx context.Context, mode changeMode) error {
	s := &queueSetup{broker: p.broker, mode: mode, needs: p.broker.cluster.needsOf(ctx, p.group)}
	spec := p.broker.names.ownTopics(p.group.source, s.needs, 0)[slices.Index(ownKinds, parkedTopic)] // the number of delays matters only for a retry topic
	infos, err := s.ensureTopics(ctx, []topicSpec{spec})
	if err != nil || infos[0].err != nil { // a missing topic was only validated
		return err
	}
	s.own = map[topicKind]topicInfo{parkedTopic: infos[0]}
	return cmp.Or(infos[0].checkGranted(kmsg.ACLOperationWrite), s.checkSettings(ctx, parkedTopic, spec))
}

// park copies the records, with the failure headers from captureOf, and commits past them. It returns how many it has
// parked.
func (p *recordParker) park(ctx context.Context, captureOf func(queues.Suspect) *broker.Capture) (int, error) {
	if err := p.prepareTopic(ctx, forReal); err != nil {
		return 0, err
	}
	var copies []*kgo.Record
	var next kadm.Offsets
	for _, m := range p.chosen {
		r := p.records[m.ID]
		// The copy goes to the parked topic's only partition, without a delay.
		failed := readRecord(r.Record, appTopic).withCapture(captureOf(m))
		out := failed.wrapped(p.broker.names.topic(p.group.source, parkedTopic), 0, 0)
		out.Key = []byte(positionOf(r.Record)) // a second try replaces the copy of one that was killed
		copies = append(copies, out)
		next.AddOffset(r.Topic, r.Partition, r.Offset+1, noLeaderEpoch)
	}
	if err := p.broker.producer.sendAll(copies); err != nil {
		return 0, err
	}
	err := p.commit(ctx, next)
	for began := time.Now(); groupHasMembers(err) && time.Since(began) < rejoinWait && wait.Sleep(ctx, 100*time.Millisecond); {
		err = p.commit(ctx, next)
	}
	if err != nil {
		return 0, classify(fmt.Sprintf("the copies are parked, but group %q may not be past them. Stop its consumers, and look again", p.group.group), err)
	}
	return len(copies), nil
}

// commit sets the group's offsets to next, unless they have moved back, or beyond next, since the search. It evicts
// nobody: Kafka refuses it while the group has members.
func (p *recordParker) commit(ctx context.Context, next kadm.Offsets) error {
	c := p.broker.cluster
	commits, err := c.groupOffsets(ctx, p.group.group)
	if err != nil {
		return err
	}
	for _, o := range next.Sorted() {
		before, _ := p.group.commits.Lookup(o.Topic, o.Partition)
		now, _ := commits.Lookup(o.Topic, o.Partition)
		if now.At < before.At || now.At > o.At {
			return fmt.Errorf("%w: partition %d has moved to offset %d meanwhile", broker.ErrDetached, o.Partition, now.At)
		}
	}
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	results, err := c.admin.CommitOffsets(ctx, p.group.group, next)
	return cmp.Or(err, results.Error())
}
