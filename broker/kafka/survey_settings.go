package kafka

// This part of a survey finds the topic settings that can lose records. It covers a group's source topics, its
// dead-letter topics, and the driver's own retry, hold and parked topics, which keep copies of failed records. s.known
// lists what could not be found out, and reports whether there was no error.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
)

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
	if slices.ContainsFunc(logs, func(p *partitionLog) bool { return p.from > 0 }) {
		s.PastLimits = append(s.PastLimits, unnamedLimits...)
	}
	sizes := map[int32]int64{}
	if keeps.bytes > 0 && s.Ready > 0 {
		sizes = s.partitionSizes(ctx, logs)
	}
	for _, p := range logs {
		name := s.namePartition(partitionID{p.topic, p.partition})
		// The partition now has the offsets from p.from up to p.to, so a commit below p.from means deleted records. A
		// gap of one offset is ignored, because it may be just the marker of a transaction.
		if commit, ok := s.group.commits.Lookup(p.topic, p.partition); ok && commit.At >= 0 && commit.At < p.from-1 {
			loss := fmt.Sprintf("offsets %d to %d of %s were deleted before the group committed them", commit.At, p.from-1, name)
			s.Risks = append(s.Risks, strings.Join(append([]string{loss}, unnamedLimits...), "; "))
			unnamedLimits = nil // once is enough for all partitions
		}
		// Estimate the backlog from the average size of a record. Without sizes it is 0, and no risk is reported.
		bytesPerOffset := sizes[p.partition] / max(p.to-p.from, 1)
		// p.gone has the offsets that are finished or removed and, if the group has members, those that are delivered
		// but unsettled. Those that are missing from it still wait.
		waitingOffsets := p.gone.missing(p.offsetRange)
		if lag := bytesPerOffset * waitingOffsets; lag > keeps.bytes/4*3 {
			s.Risks = append(s.Risks, fmt.Sprintf("about %d bytes wait in %s, and retention.bytes is %d", lag, name, keeps.bytes))
		}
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
