package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

// A survey is the status report from which holdfast doctor works. It has facts about each queue, which is a consumer
// group on a topic (TOPIC/GROUP), or a dead-letter topic. A fact that cannot be found out, as for a missing grant, does
// not fail the survey: queueSurvey.known lists it as unknown. If the backlog cannot be counted, that queue gets an
// error.

// surveyConcurrency is how many queues are examined at once. A cluster may have hundreds.
const surveyConcurrency = 8

// Survey implements [broker.Surveyor]. A queue is TOPIC/GROUP or a dead-letter topic.
func (b *Broker) Survey(ctx context.Context, names []string) (broker.Survey, error) {
	if err := b.Login(ctx); err != nil {
		return broker.Survey{}, err
	}
	all := broker.Survey{Product: "Kafka", Offsets: true, Sources: make([]broker.SourceSurvey, len(names))}
	surveys := make([]*queueSurvey, len(names))
	slots := make(chan struct{}, surveyConcurrency)
	var running sync.WaitGroup
	search := &failureSearch{broker: b}
	for i, queue := range names {
		s := &queueSurvey{SourceSurvey: &all.Sources[i], broker: b, search: search}
		s.Queue = queue
		surveys[i] = s
		slots <- struct{}{}
		running.Go(func() {
			s.Err = s.examine(ctx)
			<-slots
		})
	}
	running.Wait()
	if err := ctx.Err(); err != nil { // that is no fault of the queues that came last
		return broker.Survey{}, err
	}
	for _, s := range surveys {
		all.Trouble = append(all.Trouble, s.problems...)
	}
	all.Trouble = slices.Compact(slices.Sorted(slices.Values(all.Trouble)))
	return all, nil
}

// queueSurvey gathers the facts about one queue.
type queueSurvey struct {
	*broker.SourceSurvey
	broker   *Broker
	search   *failureSearch // shared by the queues of one survey
	group    *sourceInfo
	backlog  *keyBacklog
	ready    []*partitionLog // the partitions whose waiting records SourceSurvey.Ready counts
	problems []string        // of the cluster rather than of this queue

	members groupMembers
	needs   sourceNeeds // what the driver's topics must offer
}

// known reports whether err is nil. Otherwise it notes what could not be found out.
func (s *queueSurvey) known(what string, err error) bool {
	if err != nil {
		s.Unknown = append(s.Unknown, what+": "+err.Error())
	}
	return err == nil
}

// examine gathers the facts about the queue. It fails if the backlog cannot be counted.
func (s *queueSurvey) examine(ctx context.Context) error {
	q, err := s.broker.backlogOf(ctx, s.Queue)
	if err == nil && q.group != nil {
		s.backlog, err = s.broker.setAsideBlocked(ctx, q)
	}
	if err == nil {
		s.Ready, _, err = s.broker.logs.countWaiting(ctx, q.logs)
	}
	if err != nil {
		return err
	}
	if q.group == nil { // it is a topic
		s.Consumers = -1 // unknown
		// A topic that is not one of the driver's own (retry, hold or parked) is taken for a dead-letter topic.
		if s.broker.names.kindOf(s.Queue) == appTopic {
			s.examineDeadLetters(ctx, s.Queue)
		}
		return nil
	}
	s.group = q.group
	s.members = q.members
	s.Consumers = q.consumers
	s.Clients = q.members.clients(s.group.topicNames())
	failed, behind, unsettled := s.backlog.totals()
	s.Copies, s.BehindKey, s.Unsettled = int(failed), int(behind), int(unsettled)
	s.known("which records wait behind a blocked key", s.backlog.denied)
	missingPages, deniedPages := s.group.paged.describeUnreadable(s.group.topicNames())
	s.problems, s.Unknown = append(s.problems, missingPages...), append(s.Unknown, deniedPages...)
	s.Detour = q.hasRetryTopic // retries and replays wait in a topic that only Holdfast's consumers read
	s.Unread = q.unread        // why the present members would not get them, or ""
	// Holdfast's consumers have a retry topic, and read it. Otherwise the group is taken to use another client.
	s.OtherClient = !q.hasRetryTopic || q.unread != ""
	if s.group.isShareGroup() {
		s.examineShareGroup(ctx)
		return nil
	}
	// The checks of heads and of retention below leave out the driver's own topics. DeleteFunc overwrites q.logs, so
	// s.ready needs a copy.
	s.ready = slices.Clone(q.logs)
	logs := slices.DeleteFunc(q.logs, func(p *partitionLog) bool { return p.kind != appTopic })
	s.known("the age of waiting records", s.examineHeads(ctx, logs))
	if s.mayRunWithoutMembers(ctx) {
		s.Consumers = -1 // unknown
	}
	for _, info := range s.group.topics {
		s.examineRetention(ctx, info.name, slices.DeleteFunc(slices.Clone(logs), func(p *partitionLog) bool { return p.topic != info.name }))
		s.examineReplicas(info)
	}
	s.needs = s.broker.cluster.needsOf(ctx, *s.group)
	s.examineOwnTopics(ctx)
	s.known("dead-letter topics", s.findDeadLetters(ctx))
	return nil
}

// mayRunWithoutMembers recognises a client such as Flink, which commits without joining its group. Such a client may be
// running although the group is empty, provided that its oldest waiting record is younger than stallAge.
func (s *queueSurvey) mayRunWithoutMembers(ctx context.Context) bool {
	if !s.OtherClient || s.Consumers > 0 {
		return false
	}
	return s.Oldest < stallAge && s.broker.cluster.onlyCommits(ctx, s.group.group)
}

// findDeadLetters examines the dead-letter topics that other libraries keep for the queue, and notes the first in
// s.Dead.
func (s *queueSurvey) findDeadLetters(ctx context.Context) error {
	topics, err := s.search.topics.Get(ctx, s.broker.cluster.listTopics)
	for _, topic := range s.group.topicNames() {
		found, findErr := s.broker.failureQueuesAmong(ctx, topics, source{topic, s.group.group}.String())
		err = errors.Join(err, findErr)
		for _, f := range found {
			if !f.Parked && !f.Held && !f.Retries { // it is not one of the driver's topics
				s.Dead = cmp.Or(s.Dead, f.Queue)
				s.examineDeadLetters(ctx, f.Queue)
			}
		}
	}
	return err
}

// examineReplicas reports the first partition of a topic that has a replica out of sync. ISR lists those in sync.
func (s *queueSurvey) examineReplicas(info topicInfo) {
	for _, p := range info.partitions {
		if len(p.ISR) < len(p.Replicas) {
			s.problems = append(s.problems, fmt.Sprintf("topic %s: only %d of the %d replicas of partition %d are in sync", info.name, len(p.ISR), len(p.Replicas), p.Partition))
			return
		}
	}
}

// examineHeads notes the age of each partition's head, and the oldest. The head is the first record that the group has not
// settled, apart from those that wait in place after a failure, or behind such a one.
func (s *queueSurvey) examineHeads(ctx context.Context, logs []*partitionLog) error {
	var uncommitted []partitionHead
	s.PartitionAges = map[string]time.Duration{}
	for _, p := range logs {
		unfinished := s.backlog.unfinished(p)
		if s.Consumers == 0 { // nobody parks a blocked key's records before they expire, so their age counts too
			unfinished.gone = offsetSet{{0, s.group.ledger(p.topic, p.partition).lowest()}}
		}
		head, err := s.broker.logs.headOf(ctx, unfinished)
		switch {
		case err != nil:
			return err
		case s.OtherClient && s.group.isCommitDeleted(p): // the group is not at head, and examineRetention reports the loss
		case s.OtherClient && s.Consumers > 0 && head.age > commitAge && !s.hasCommitIn(head.partitionID):
			uncommitted = append(uncommitted, head) // the members may have started after this record, so its age says nothing
			continue
		case head.age > 0:
			s.PartitionAges[partitionName(p)] = head.age
			if s.OtherClient && head.age > s.Oldest {
				s.Next = s.describeHead(head)
			}
		}
		s.Oldest = max(s.Oldest, head.age)
	}
	if len(uncommitted) > 0 {
		s.Unknown = append(s.Unknown, fmt.Sprintf("whether old records wait in %s: the group has no offset there, and may have started at the latest record. "+
			"Or it does not finish its first batch: %s. To watch longer: holdfast park --dry-run --observe 2m %s",
			textfmt.Count(len(uncommitted), "partition"), s.describeHead(uncommitted[0]), textfmt.ShellOperands(s.Queue)))
	}
	return nil
}

// headOf returns the first record of logs whose offset is not in partitionLog.gone, or zero.
func (l logReader) headOf(ctx context.Context, logs ...*partitionLog) (head partitionHead, err error) {
	// Take only the iterator's first result: returning false ends it.
	l.waitingIn(ctx, logs...)(func(r waitingRecord, failed error) bool {
		if err = failed; err == nil {
			head = r.asHead()
		}
		return false
	})
	return head, err
}

func (s *queueSurvey) hasCommitIn(id partitionID) bool {
	_, committed := s.group.commits.Lookup(id.topic, id.index)
	return committed
}

func (s *queueSurvey) describeHead(head partitionHead) string {
	name := s.namePartition(head.partitionID)
	if !s.hasCommitIn(head.partitionID) {
		return fmt.Sprintf("%s has no commit, and its first record, at offset %d, is %s old", name, head.offset, textfmt.Age(head.age))
	}
	if commit, _ := s.group.commits.Lookup(head.topic, head.index); commit.At != head.offset && s.OtherClient { // as after compaction
		return fmt.Sprintf("%s stays at offset %d, and its next record, at offset %d, is %s old", name, commit.At, head.offset, textfmt.Age(head.age))
	}
	return fmt.Sprintf("%s stays at offset %d, whose record is %s old", name, head.offset, textfmt.Age(head.age))
}

// namePartition names a partition for people. It leaves out the topic if that is the one in the queue's name.
func (s *queueSurvey) namePartition(id partitionID) string {
	if id.topic != s.group.topic {
		return fmt.Sprintf("partition %d of topic %s", id.index, id.topic)
	}
	return fmt.Sprintf("partition %d", id.index)
}

// This part of a survey finds the topic settings that can lose records. It covers a group's source topics, its
// dead-letter topics, and the driver's own retry, hold and parked topics, which keep copies of failed records. s.known
// lists what could not be found out, and reports whether there was no error.

// retention is the rules by which a topic loses records. Zero is no limit.
type retention struct {
	age       time.Duration
	bytes     int64 // of each partition
	compacted bool
}

// retentionOf reads a topic's settings. Its limits of age and size apply only if cleanup.policy includes "delete".
func retentionOf(settings map[string]string) (r retention) {
	r.compacted = strings.Contains(settings[settingCleanup], "compact")
	if !strings.Contains(settings[settingCleanup], "delete") {
		return r
	}
	// -1 is no limit, and so is a time that a Duration cannot hold.
	if ms := numberIn(settings, settingRetention); ms >= 0 && ms < math.MaxInt64/int64(time.Millisecond) {
		r.age = time.Duration(max(ms, 1)) * time.Millisecond // at least 1, because 0 means no limit here
	}
	if bytes := numberIn(settings, settingRetentionBytes); bytes >= 0 {
		r.bytes = max(bytes, 1)
	}
	return r
}

// numberIn returns -1 for a setting that is missing.
func numberIn(settings map[string]string, name string) int64 {
	n, err := strconv.ParseInt(settings[name], 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// bounds describes each limit, with the command that lifts it.
func (r retention) bounds(topic string) (all []string) {
	if r.age > 0 {
		all = append(all, fmt.Sprintf("topic %s deletes records after %s. To stop that: %s", topic, textfmt.Age(r.age), alterCommand(topic, settingRetention, "-1")))
	}
	if r.bytes > 0 {
		all = append(all, fmt.Sprintf("topic %s deletes records beyond %d bytes. To stop that: %s", topic, r.bytes, alterCommand(topic, settingRetentionBytes, "-1")))
	}
	return all
}

// limits names the settings by which a topic deletes old records.
func (r retention) limits(topic string) (all []string) {
	if r.age > 0 {
		all = append(all, fmt.Sprintf("topic %s deletes records after %s (%s)", topic, textfmt.Age(r.age), settingRetention))
	}
	if r.bytes > 0 {
		all = append(all, fmt.Sprintf("topic %s deletes records beyond %d bytes (%s)", topic, r.bytes, settingRetentionBytes))
	}
	return all
}

// settingsOf returns no settings if it may not read them.
func (s *queueSurvey) settingsOf(ctx context.Context, topic string) map[string]string {
	settings, err := s.broker.cluster.topicSettings(ctx, topic)
	s.known("retention, which needs DescribeConfigs", err)
	return settings
}

// examineRetention notes the shortest retention time. It reports as risks the records that retention has deleted before
// the group committed them, and a backlog above three quarters of retention.bytes.
func (s *queueSurvey) examineRetention(ctx context.Context, topic string, logs []*partitionLog) {
	keeps := retentionOf(s.settingsOf(ctx, topic))
	if keeps.age > 0 && (s.Retention == 0 || keeps.age < s.Retention) {
		s.Retention = keeps.age
	}
	unnamedLimits := keeps.limits(topic)
	overtaken := slices.DeleteFunc(slices.Clone(logs), func(p *partitionLog) bool { return !s.group.isCommitDeleted(p) })
	if len(overtaken) > 0 && s.OtherClient {
		if s.ResetSteps == nil {
			s.ResetSteps = resetSteps(s.group.group, overtaken)
		}
	}
	if len(overtaken) == 0 && slices.ContainsFunc(logs, func(p *partitionLog) bool { return p.from > 0 }) {
		s.PastLimits = append(s.PastLimits, unnamedLimits...)
	}
	sizes := map[int32]int64{}
	if keeps.bytes > 0 && s.Ready > 0 {
		sizes = s.partitionSizes(ctx, logs)
	}
	for _, p := range logs {
		name := s.namePartition(partitionID{p.topic, p.partition})
		if s.group.isCommitDeleted(p) {
			commit, _ := s.group.commits.Lookup(p.topic, p.partition)
			loss := fmt.Sprintf("offsets %d to %d of %s were deleted before the group committed them", commit.At, p.from-1, name)
			s.Risks = append(s.Risks, strings.Join(append([]string{loss}, unnamedLimits...), "; "))
			unnamedLimits = nil // once is enough for all partitions
		}
		// Estimate the backlog from the average size of a record. Without sizes it is 0, and no risk is reported.
		bytesPerOffset := sizes[p.partition] / max(p.to-p.from, 1)
		// A key's backlog is as near to its end as its oldest record, however few records it has.
		waitingOffsets := p.countOffsets()
		if len(p.ledger.tails)+len(s.backlog.of(p).failed) > 0 {
			waitingOffsets = p.to - s.group.ledger(p.topic, p.partition).lowest()
		}
		if lag := bytesPerOffset * waitingOffsets; lag > keeps.bytes/4*3 {
			s.Risks = append(s.Risks, fmt.Sprintf("about %d bytes wait in %s, and retention.bytes is %d", lag, name, keeps.bytes))
		}
	}
}

// isCommitDeleted reports whether the group's commit lies before the first record that p still has. A gap of one offset
// is ignored, because it may be just the marker of a transaction.
func (s *sourceInfo) isCommitDeleted(p *partitionLog) bool {
	commit, ok := s.commits.Lookup(p.topic, p.partition)
	return ok && commit.At >= 0 && commit.At < p.from-1
}

// resetSteps says how to save the records that are left in partitions of one topic, whose commits were deleted. It is
// nil if there are none.
func resetSteps(group string, overtaken []*partitionLog) []string {
	var left int64
	var partitions []string
	for _, p := range overtaken {
		left += p.to - p.from
		partitions = append(partitions, fmt.Sprint(p.partition))
	}
	if left == 0 {
		return nil
	}
	return []string{
		"The group's commit is outside the log. A client that then resets to the latest record, as most do by default (auto.offset.reset), also skips the up to " +
			textfmt.Amount(left, "record") + " that the log still has there.",
		"To keep those, stop its consumers before they commit again, and move the group to the first record:",
		fmt.Sprintf(`kafka-consumer-groups.sh --bootstrap-server "$BOOTSTRAP" --group %s --topic %s:%s --reset-offsets --to-earliest --execute`,
			textfmt.ShellWord(group), overtaken[0].topic, strings.Join(partitions, ",")),
	}
}

// partitionSizes returns the bytes of each partition's largest replica.
func (s *queueSurvey) partitionSizes(ctx context.Context, logs []*partitionLog) map[int32]int64 {
	ctx, cancel := s.broker.cluster.callContext(ctx)
	defer cancel()
	var wanted kadm.TopicsSet
	for _, p := range logs {
		wanted.Add(p.topic, p.partition)
	}
	dirs, err := s.broker.cluster.admin.DescribeAllLogDirs(ctx, wanted)
	s.known("the size of the backlog, which needs Describe on the cluster", err)
	sizes := map[int32]int64{}
	for _, node := range dirs {
		node.EachPartition(func(p kadm.DescribedLogDirPartition) { sizes[p.Partition] = max(sizes[p.Partition], p.Size) })
	}
	return sizes
}

// examineDeadLetters notes the ways in which a dead-letter topic loses records.
func (s *queueSurvey) examineDeadLetters(ctx context.Context, topic string) {
	if drained, _ := s.broker.Drained(ctx, topic); drained { // Holdfast moves them into a database long before they expire
		return
	}
	keeps := retentionOf(s.settingsOf(ctx, topic))
	s.DeadBounds = append(s.DeadBounds, keeps.bounds(topic)...)
	if keeps.compacted {
		s.DeadBounds = append(s.DeadBounds, "topic "+topic+" is compacted, and keeps only the last dead letter of each key")
	}
}

// examineOwnTopics checks the settings of the driver's topics, and counts their records. ParkedBounds and ParkedErr get
// the problems of all three topics. DetourRetention gets the retention time of the retry topic.
func (s *queueSurvey) examineOwnTopics(ctx context.Context) {
	for _, kind := range ownKinds {
		info, err := s.broker.cluster.describeTopic(ctx, s.broker.names.topic(s.group.source, kind))
		if errors.Is(err, broker.ErrMissing) || !s.known("the "+string(kind)+" topic", err) {
			continue
		}
		s.examineReplicas(info)
		settings := s.settingsOf(ctx, info.name)
		s.ParkedBounds = append(s.ParkedBounds, retentionOf(settings).bounds(info.name)...)
		s.ParkedBounds = append(s.ParkedBounds, s.needs.weaknesses(info, settings)...)
		// A copy is larger than its original, so the topic's limit must be above the source's, up to maxRecord.
		if has, source := numberIn(settings, settingMaxBytes), int64(s.needs.maxBytes); has >= 0 && has <= source && has < maxRecord {
			s.ParkedErr = errors.Join(s.ParkedErr, fmt.Errorf("%w: topic %s has no room for the largest records of its source. To make room: %s",
				broker.ErrMismatch, info.name, alterCommand(info.name, settingMaxBytes, fmt.Sprint(min(source+copyHeadroom, maxRecord)))))
		}
		if kind == retryTopic {
			s.DetourRetention = retentionOf(settings).age
		}
		if kind != parkedTopic {
			s.known("copies that wait", s.countCopies(ctx, info.name))
		} else {
			s.ParkedRetention = retentionOf(settings).age
			s.known("parked records", s.countParked(ctx, info.name))
		}
	}
}

// countParked notes how many records wait in the parked topic, and the age of the first that headOf finds.
func (s *queueSurvey) countParked(ctx context.Context, topic string) error {
	q, err := s.broker.backlogOf(ctx, topic)
	if err != nil {
		return err
	}
	if s.Parked, _, err = s.broker.logs.countWaiting(ctx, q.logs); err != nil {
		return err
	}
	head, err := s.broker.logs.headOf(ctx, q.logs...)
	s.ParkedOldest = head.age
	return err
}

// countCopies adds the copies that wait in a retry or hold topic to s.Copies, except in the partitions that s.Ready
// counts.
func (s *queueSurvey) countCopies(ctx context.Context, topic string) error {
	q, err := s.broker.backlogOf(ctx, topic)
	if err != nil {
		return err
	}
	q.group = s.group // for applyLedger, which leaves out the copies that the group has settled
	// Both fields say that no member reads the retry topic. backlogOf has set abandoned, but applyLedger reads the
	// other.
	q.noRetryReader = q.abandoned
	for _, p := range q.logs {
		if p.kind == retryTopic {
			q.applyLedger(p)
		}
		if !slices.ContainsFunc(s.ready, func(ready *partitionLog) bool { return ready.logID == p.logID }) {
			s.Copies += int(p.gone.missing(p.offsetRange))
		}
	}
	return nil
}

// The settings of a share group.
const (
	settingDeliveryLimit   = "share.delivery.count.limit"
	settingDeadLetterTopic = "errors.deadletterqueue.topic.name"
	settingCopyRecord      = "errors.deadletterqueue.copy.record.enable"

	defaultDeliveryLimit = 5
)

// examineShareGroup finds out, for the status report, what becomes of the records that a share group rejects. None of
// them can block a partition. It notes the delivery limit, the dead-letter topic (s.Dead), and the ways in which that
// topic loses records (s.DeadBounds).
func (s *queueSurvey) examineShareGroup(ctx context.Context) {
	s.examineRetention(ctx, s.group.topic, nil)
	settings, err := s.broker.cluster.groupSettings(ctx, s.group.group)
	if !s.known("the share group's dead-letter topic, which needs DescribeConfigs on the group", err) {
		return
	}
	s.NativeLimit = defaultDeliveryLimit
	if limit := numberIn(settings, settingDeliveryLimit); limit > 0 {
		s.NativeLimit = int(limit)
	}
	s.Dead = settings[settingDeadLetterTopic]
	if s.Dead == "" {
		s.DeadErr = fmt.Errorf("share group %q has no dead-letter topic, so it also drops each record that it rejects. "+
			"From Kafka 4.4 on, set %s and %s=true on the group", s.group.group, settingDeadLetterTopic, settingCopyRecord)
		return
	}
	if settings[settingCopyRecord] != "true" {
		s.DeadBounds = append(s.DeadBounds, fmt.Sprintf("the dead letters in topic %s only point to their records, and cannot be replayed. Set %s=true on the group", s.Dead, settingCopyRecord))
	}
	s.examineDeadLetters(ctx, s.Dead)
}

func (c *cluster) groupSettings(ctx context.Context, group string) (map[string]string, error) {
	ctx, cancel := c.callContext(ctx)
	defer cancel()
	what := fmt.Sprintf("read the settings of group %.100q", group)
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return nil, classify(what, err)
	}
	settings := map[string]string{}
	for _, resource := range resp.Resources {
		err = kerr.ErrorForCode(resource.ErrorCode)
		for _, setting := range resource.Configs {
			if setting.Value != nil {
				settings[setting.Name] = *setting.Value
			}
		}
	}
	return settings, classify(what, err)
}
