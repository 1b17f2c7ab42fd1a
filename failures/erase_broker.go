package failures

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/driver/readcost"
	"github.com/holdfast-mq/holdfast/internal/message/queuename"
	"github.com/holdfast-mq/holdfast/internal/operations/contents"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/refused"
	"github.com/holdfast-mq/holdfast/internal/rules/storememo"
	"github.com/holdfast-mq/holdfast/internal/rules/unchecked"
	"github.com/holdfast-mq/holdfast/triage"
)

// Many failed messages are not in the store: they are held, or lie in a dead-letter queue that no server takes. An
// erasure cannot delete those, so it finds out whether they have the value, and reports each [Leftover]. Whoever erases
// may have only the database, so a server reads the queues, as in hold_request.go. Start at [checkBrokers].

// Leftover is some failed messages that an erasure leaves, although they have the value or may have it.
type Leftover struct {
	Kind   string `json:"kind"` // held, retrying, failed (in a parked or dead-letter queue), or stored
	Broker string `json:"broker,omitempty"`
	Queue  string `json:"queue,omitempty"` // where they are, if that is known
	Count  int64  `json:"count"`           // -1 if it is not known

	// Unchecked says why they could not be checked. It is empty if they have the value.
	Unchecked string `json:"unchecked,omitempty"`

	// Partial is true if they were read, and have the value in a way that may be another person's, as in a longer
	// text. Unchecked then says how.
	Partial bool `json:"partial,omitempty"`

	// Next tells a person what to do. Command is the command to which it refers, if any.
	Next    string `json:"next"`
	Command string `json:"command,omitempty"`
}

// The values of [Leftover].Kind.
const (
	leftHeld     = "held"
	leftRetrying = "retrying"
	leftFailed   = "failed"
	leftStored   = "stored"
)

// String says how many messages stay, and where.
func (l Leftover) String() string {
	text := l.Kind + " messages"
	if l.Count > 0 {
		text = textfmt.Amount(l.Count, l.Kind+" message")
	}
	text = joinPresent(" on ", joinPresent(" in ", text, l.Queue), l.Broker)
	switch {
	case l.Partial:
		return text + " may be this customer's: " + l.Unchecked
	case l.Unchecked != "":
		return text + " could not be checked: " + l.Unchecked
	case l.Count == 1:
		return text + " has the value"
	}
	return text + " have the value"
}

// queueToCheck is a place on a broker that may have failed messages.
type queueToCheck struct {
	Source        // for leftHeld and leftRetrying, the queue in which they have failed; otherwise the queue that has them
	Kind   string // as in [Leftover]
	Count  int64  // as of a server's last poll; may be [queues.Uncounted]

	DelayQueues []string // for leftRetrying, if a server has listed them

	Drained   bool // a server takes its messages into the store
	Troubled  bool // a server tries that, and fails
	MayBeLive bool // only its name suggests failures
}

// brokerSurvey is what the database knows of the failed messages that it does not have.
type brokerSurvey struct {
	queues  []queueToCheck
	readers map[string]string // as in [holdSurvey]
	left    []Leftover        // those that no server can check
}

// checkBrokers returns the failed messages on the brokers that have the value, or could not be checked. It adds
// the servers' other findings to those of finder.
func checkBrokers(ctx context.Context, db database, finder *valueFinder) ([]Leftover, error) {
	var survey brokerSurvey
	err := db.read(ctx, "looking for failed messages on the brokers", func(t *tx) error {
		survey = surveyBrokers(t)
		return nil
	})
	if err != nil {
		return nil, err
	}
	byReader := map[string][]queueToCheck{}
	for _, q := range survey.queues {
		reader := survey.readers[q.Broker]
		byReader[reader] = append(byReader[reader], q)
	}
	brokersOf := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(survey.readers)) {
		brokersOf[survey.readers[name]] = append(brokersOf[survey.readers[name]], name)
	}
	left := slices.Concat(survey.left, leftWithoutReader(byReader[""]))
	for _, reader := range slices.Sorted(maps.Keys(brokersOf)) {
		answer, err := askToCheck(ctx, db, reader, erasureCheck{ErasureRequest: finder.ErasureRequest, Brokers: brokersOf[reader], Queues: byReader[reader]})
		if err != nil {
			left = append(left, Leftover{Kind: leftHeld, Count: queues.Uncounted, Unchecked: err.Error(), Next: nextRunServe})
			continue
		}
		finder.HasField = finder.HasField || answer.Findings.HasField
		finder.Uncertain = append(finder.Uncertain, answer.Findings.Uncertain...)
		left = append(left, slices.DeleteFunc(answer.Leftovers, func(l Leftover) bool { return slices.Contains(survey.left, l) })...)
	}
	return left, ctx.Err()
}

const nextRunServe = "Run this release of holdfast serve with the store and all its brokers, and erase again"

// leftWithoutReader goes by the last counts, for the queues of a broker that no server offers to read.
func leftWithoutReader(all []queueToCheck) (left []Leftover) {
	for _, q := range all {
		if q.Count > 0 || q.Count < 0 && q.Kind != leftRetrying {
			l := Leftover{Kind: q.Kind, Broker: q.Broker, Queue: q.Queue, Count: q.Count, Unchecked: "no holdfast serve reads this broker", Next: nextRunServe}
			if q.Kind == leftHeld {
				l.Queue = "the hold of " + q.Queue
			}
			left = append(left, l)
		}
	}
	return left
}

// surveyBrokers lists the queues to check. The servers' counts are some seconds old, so it includes those that were
// empty.
func surveyBrokers(t *tx) brokerSurvey {
	s := brokerSurvey{readers: loadHoldReaders(t)}
	for _, p := range loadDrainedQueues(t) {
		q := queueToCheck{Source: Source{p.Broker, p.Queue}, Kind: leftFailed, Drained: p.Drained && p.Trouble == "", MayBeLive: p.Refused}
		q.Troubled = p.Drained && !q.Drained
		if q.Troubled || p.Drained && s.readers[p.Broker] == "" { // the latter's server has just stopped, or cannot browse
			q.Count = queues.Uncounted
		}
		s.add(q)
	}
	s.addUntaken(t)
	s.addWatched(t)
	for _, in := range parkingSources(t, "state:all") {
		s.add(queueToCheck{Source: in, Kind: leftHeld})
	}
	s.sort()

	// A store that was never served is filled by [Store.Intake], and knows no broker.
	if wasServed := t.Counters[counterServedAt] != 0; wasServed && len(s.readers) == 0 {
		s.queues = slices.DeleteFunc(s.queues, func(q queueToCheck) bool { return q.Count <= 0 }) // one line says it for all
		s.left = []Leftover{{Kind: leftFailed, Count: queues.Uncounted, Unchecked: "no holdfast serve reads the brokers for this store", Next: nextRunServe}}
	}
	return s
}

// sort puts the queues in the order in which a message passes them, so that one which moves on meanwhile is still found.
func (s *brokerSurvey) sort() {
	order := []string{leftRetrying, leftHeld, leftFailed}
	slices.SortFunc(s.queues, func(a, b queueToCheck) int {
		return cmp.Or(slices.Index(order, a.Kind)-slices.Index(order, b.Kind), cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.Queue, b.Queue))
	})
}

// add lists a queue, unless an earlier and better source of facts has done so.
func (s *brokerSurvey) add(q queueToCheck) {
	i := slices.IndexFunc(s.queues, func(known queueToCheck) bool { return known.Source == q.Source && known.Kind == q.Kind })
	if i < 0 {
		s.queues = append(s.queues, q)
	} else if known := &s.queues[i]; known.Count == 0 && !known.Drained {
		known.Count = q.Count
	}
}

// addUntaken adds the dead-letter queues that the servers have found, and leave alone.
func (s *brokerSurvey) addUntaken(t *tx) {
	for _, memo := range queryMemos(t, storememo.Untaken, `ORDER BY name`) {
		var scan storememo.Scan
		if json.Unmarshal([]byte(memo.Value), &scan) != nil || scan.Incomplete {
			s.addUnlisted(memo.Key)
		}
		for _, q := range scan.Queues {
			s.add(queueToCheck{Source: Source{memo.Key, q.Queue}, Kind: leftFailed, Count: q.Messages, MayBeLive: q.MayBeLive})
		}
	}
}

// addUnlisted records that a broker may have dead-letter queues of which no server knows.
func (s *brokerSurvey) addUnlisted(brokerName string) {
	l := Leftover{
		Kind: leftFailed, Broker: brokerName, Count: queues.Uncounted, Unchecked: "serve could not list all dead-letter queues",
		Next: "Let serve reach the broker and list its queues, on RabbitMQ through the management API, and erase again",
	}
	if !slices.Contains(s.left, l) {
		s.left = append(s.left, l)
	}
}

// addWatched adds the retries, the hold and the dead-letter queues of each queue that a server watches.
func (s *brokerSurvey) addWatched(t *tx) {
	records := loadSources(t, t.Now)
	records.dropUnwatched()
	statuses, _ := records.judge(t, loadIncidents(t).brakes, t.Now)
	for _, status := range statuses {
		for name, letters := range status.FailedParts.OnBroker {
			s.add(queueToCheck{Source: Source{status.Broker, name}, Kind: leftFailed, Count: letters.Messages, MayBeLive: letters.MayBeLive})
		}
		if status.FailedParts.MayLackQueues {
			s.addUnlisted(status.Broker)
		}
		track := &records[status.Source].Track
		if track.KeepsDeadLetters { // no service consumes it
			continue
		}
		if status.Retrying != 0 || len(track.DelayQueues) > 0 {
			s.add(queueToCheck{Source: Source(status.Source), Kind: leftRetrying, Count: status.Retrying, DelayQueues: track.DelayQueues})
		}
		held := max(status.Held, status.HeldAfterLastAttempt())
		if track.Held > 0 { // an old count says more than none
			held = max(held, track.Held)
		}
		s.add(queueToCheck{Source: Source(status.Source), Kind: leftHeld, Count: held})
		if status.HeldInPlace != (queues.FailedCount{}) {
			s.left = append(s.left, leftInPlace(Source(status.Source), status.HeldInPlace.Failed))
		}
	}
}

// leftInPlace describes the failed messages that a consumer holds ahead of the rest of their keys. No reader sees them.
func leftInPlace(in Source, count int64) Leftover {
	l := Leftover{
		Kind: leftHeld, Broker: in.Broker, Queue: in.Queue, Count: count,
		Unchecked: "they wait with a consumer that keeps an order", Next: "Erase again when the consumer has done or parked them",
	}
	if count <= 0 {
		l.Count = queues.Uncounted
		l.Next = "Let all its consumers report to serve, which then counts them, and erase again"
	}
	return l
}

// The request to a server goes through the database, whose logs and backups would keep the value. A digest is no
// better, since anybody can try all phone numbers. So the asker first gets the server's public key, and encrypts the
// request: see hold_seal.go.

// erasureCheck asks a server to look for a value.
type erasureCheck struct {
	ErasureRequest
	Brokers []string // those for which this server answers
	Queues  []queueToCheck
}

// askToCheck has the server named reader carry out a check.
func askToCheck(ctx context.Context, db database, reader string, check erasureCheck) (*holdAnswer, error) {
	_, serverKey, err := exchangeWithReader(ctx, db, reader, holdRequest{})
	if err != nil {
		return nil, err
	}
	request, err := seal(serverKey, check)
	if err != nil {
		return nil, err
	}
	answers, err := askHoldReader(ctx, db, reader, holdRequest{Erasure: request})
	if err != nil {
		return nil, err
	}
	if len(answers) != 1 || answers[0].Findings == nil { // an older server sends none, and overlooks uncertain matches
		return nil, errors.New("holdfast serve could not read the request")
	}
	return &answers[0], nil
}

// answerErasure is the server's side of [askToCheck]. It gives no answer to a request that it cannot read.
func (s *planScheduler) answerErasure(ctx context.Context, request *sealedMessage) []holdAnswer {
	var check erasureCheck
	if request.open(&check) != nil {
		return nil
	}
	finder, err := newValueFinder(check.ErasureRequest)
	if err != nil {
		return nil
	}
	survey := brokerSurvey{queues: check.Queues}
	for _, name := range check.Brokers {
		survey.addListed(ctx, s.brokers[name])
	}
	survey.addHoldsOfParked(s.brokers)
	survey.sort()
	checked := map[Source]bool{}
	for _, q := range survey.queues {
		b := s.brokers[q.Broker]
		c := queueChecker{queueToCheck: q, driver: b.scanner(), namespace: b.Namespace, finder: finder}
		survey.left = append(survey.left, c.run(ctx, checked)...)
	}
	return []holdAnswer{{Leftovers: survey.left, Findings: &finder.erasureFindings}}
}

// addListed adds the failure queues that a broker has now. The database knows only those that a server takes or
// watches, and those that had messages at its last scan.
func (s *brokerSurvey) addListed(ctx context.Context, b *Broker) {
	if b.FailureQueues == nil {
		return
	}
	listed, err := b.FailureQueues(ctx)
	if err != nil && !errors.Is(err, queues.ErrNoList) { // without a list, the last scan has said whether it lacks any
		s.addUnlisted(b.Name)
	}
	for _, q := range listed {
		found := queueToCheck{Source: Source{b.Name, q.Name}, Kind: leftFailed, Count: int64(q.Messages), MayBeLive: q.Doubtful()}
		switch q.Role {
		case queues.RoleRetry:
			found.Kind, found.DelayQueues = leftRetrying, []string{q.Name}
		case queues.RoleHold:
			if len(q.Sources) == 0 {
				continue // see addHoldsOfParked
			}
			found.Kind, found.Queue = leftHeld, q.Sources[0]
		default:
		}
		s.add(found)
	}
}

// addHoldsOfParked adds the hold that belongs to each parked queue. Not every broker lists its holds.
func (s *brokerSurvey) addHoldsOfParked(brokers map[string]*Broker) {
	for _, q := range s.queues {
		if source := queuename.Source(q.Queue); q.Kind == leftFailed && source != "" {
			if parked, _ := brokers[q.Broker].scanner().ParkedPlace(source); parked == q.Queue {
				s.add(queueToCheck{Source: Source{q.Broker, source}, Kind: leftHeld})
			}
		}
	}
}

// This section reads the queues. It moves no message, and makes no read that has a side effect.

// queueChecker looks for the value in the messages of one [queueToCheck].
type queueChecker struct {
	queueToCheck
	driver    broker.Sifter
	namespace string
	finder    *valueFinder
}

// queueFindings is the result of one scan.
type queueFindings struct {
	ids, inPlace []string        // of the matches; those inPlace can only be removed by their consumer
	otherIDs     map[string]bool // of the messages that do not match

	undecided undecidedMatches

	unchecked int64 // may be [queues.Uncounted]
	cause     string
	isCostly  bool // it was not read, because that has a side effect
}

// skip records that n messages, or an unknown number if n is not positive, were not checked.
func (f *queueFindings) skip(n int64, why string) {
	if n <= 0 || f.unchecked < 0 {
		f.unchecked = queues.Uncounted
	} else {
		f.unchecked += n
	}
	f.cause = unchecked.JoinCauses(f.cause, sanitize(why, maxLine))
}

// run skips the queues that are in checked, and adds the others: a delay queue may be listed by itself and by its source.
func (c *queueChecker) run(ctx context.Context, checked map[Source]bool) (left []Leftover) {
	names := []string{c.Queue}
	switch c.Kind {
	case leftHeld:
		names = []string{c.driver.HoldPlace(c.Queue)}
	case leftRetrying:
		if names = c.DelayQueues; len(names) == 0 {
			names = refused.DelayQueues(ctx, c.driver, c.Queue, nil)
		}
	}
	for _, name := range names {
		if checked[Source{c.Broker, name}] {
			continue
		}
		checked[Source{c.Broker, name}] = true
		found := c.check(ctx, name)
		left = append(left, c.describeMatches(name, &found)...)
		left = append(left, found.undecided.leftovers(Leftover{Kind: c.Kind, Broker: c.Broker, Queue: name})...)
		// Retries that a broker can neither show nor count are like its live work: nothing tells when there are none.
		isLiveWork := c.Kind == leftRetrying && found.unchecked < 0 && c.Count <= 0
		if found.unchecked != 0 && !isLiveWork {
			l := Leftover{Kind: c.Kind, Broker: c.Broker, Queue: name, Count: found.unchecked, Unchecked: found.cause}
			l.Next, l.Command = c.stepToEmpty(found.isCostly)
			left = append(left, l)
		}
	}
	return left
}

// check reads one queue, if that is possible and harmless.
func (c *queueChecker) check(ctx context.Context, name string) (found queueFindings) {
	q, err := readcost.Inspect(ctx, c.driver, name)
	switch {
	case err != nil:
	case c.MayBeLive && q.Consumers > 0: // a service consumes it
	case c.Drained:
		if q.Messages > 0 {
			found.skip(int64(q.Messages), "serve has yet to store them")
		}
	case q.Empty() && q.Consumers == 0:
	default:
		var isComplete bool
		listedBefore := len(c.finder.Uncertain)
		isComplete, err = contents.HoldsOf(c.driver).Scan(ctx, name, func(q readcost.Queue) (scan contents.HoldScan, err error) {
			found = queueFindings{otherIDs: map[string]bool{}} // a scan is repeated if a consumer has disturbed it
			c.finder.Uncertain = c.finder.Uncertain[:listedBefore]
			return c.scan(ctx, q, &found)
		})
		if err == nil && !isComplete {
			found.skip(0, "the queue was changing, or another client had some of them")
		}
	}
	if err != nil && !c.isEmptyDespite(err) {
		found.skip(c.Count, err.Error())
	}
	return found
}

// isEmptyDespite reports whether a queue that could not be read is known to be empty. The last poll may have counted it
// by other means, such as a management API.
func (c *queueChecker) isEmptyDespite(err error) bool {
	isHidden := errors.Is(err, broker.ErrUnsupported) || errors.Is(err, broker.ErrPermission)
	return errors.Is(err, broker.ErrMissing) || isHidden && c.Count == 0
}

func (c *queueChecker) mayRead(ctx context.Context, q readcost.Queue) bool {
	switch c.Kind {
	case leftHeld:
		return q.Cost(ctx, readcost.OwnQueue).AllowsExtraRead()
	case leftRetrying:
		return q.Cost(ctx, readcost.OwnQueue).LeavesNoTrace()
	}
	return q.IsHarmlessToRead(ctx)
}

func (c *queueChecker) scan(ctx context.Context, q readcost.Queue, found *queueFindings) (contents.HoldScan, error) {
	if q.Empty() {
		return contents.HoldScan{}, nil
	}
	if !c.mayRead(ctx, q) {
		found.isCostly = true
		if q.Messages > 0 || c.Count != 0 { // an approximate 0 counts as empty only if the last poll agrees
			found.skip(cmp.Or(int64(q.Messages), c.Count), "reading them has a side effect, such as counting as a delivery")
		}
		return contents.HoldScan{Done: true}, nil
	}
	options := triage.ListOptions{Window: triage.WindowOf(q.Depth), ScanLimit: maxHeld}
	outcome, err := triage.List(ctx, c.driver, triage.Place{Queue: q.Name}, options, func(m *broker.Stored) error {
		m.Message.Formats = m.Message.Formats.OfBroker(c.Broker)
		found.add(m, c.hasValue(m, q.Name, found))
		return nil
	})
	switch {
	case err != nil:
	case q.Messages > maxHeld:
		found.skip(int64(q.Messages-maxHeld), fmt.Sprintf("only the first %s of a queue are read", textfmt.Number(int64(maxHeld))))
	case outcome.Incomplete != "":
		found.skip(int64(q.Messages-outcome.Total), outcome.Incomplete)
	case outcome.Gone > 0:
		found.skip(int64(outcome.Gone), "another client had them")
	}
	return contents.HoldScan{Gone: outcome.Gone}, err
}

// hasValue judges a message of the queue with this name, and counts it in found if it is undecided.
func (c *queueChecker) hasValue(m *broker.Stored, queue string, found *queueFindings) bool {
	matches, doubt := c.finder.inMessage(m)
	if matches || doubt == nil {
		return matches
	}
	match := UncertainMatch{Name: heldKey(parseMessages([]storedMessage{{Stored: m}})[0]), Kind: c.Kind, Broker: c.Broker, Queue: c.Queue}
	switch id := triage.Name(m); {
	case !plainID.MatchString(id):
	case c.Kind == leftFailed:
		match.Command = c.command("show --no-store", queue, id)
	case c.Queue != queue: // --from needs the queue in which it has failed, which is not known for every delay queue
		match.Command = c.command("show --no-store --from "+textfmt.ShellWord(queue), c.Queue, id)
	}
	return c.finder.decide(match, doubt, &found.undecided) == decidedAlso
}

func (f *queueFindings) add(m *broker.Stored, matches bool) {
	switch {
	case matches && m.InPlace != "":
		f.inPlace = append(f.inPlace, triage.Name(m))
	case matches:
		f.ids = append(f.ids, triage.Name(m))
	default:
		f.otherIDs[triage.Name(m)] = true
		f.otherIDs[m.Message.ID] = true
	}
}

// This section words the next steps. Their commands name messages by id, so they neither quote the value, nor take
// what a looser filter would match.

// maxIDsInCommand keeps a command short enough for any shell. The next erasure names the rest.
const maxIDsInCommand = 100

// plainID matches the ids that a command can name. A producer chooses them, and #1 would mean a position.
var plainID = regexp.MustCompile(`^\w[\w.:@/+=-]{0,127}$`)

// idFlags returns the flags that select only these messages, or "" if no id does.
func (f *queueFindings) idFlags(ids []string) (flags string) {
	ids = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(ids))), func(id string) bool { return f.otherIDs[id] || !plainID.MatchString(id) })
	for _, id := range ids[:min(len(ids), maxIDsInCommand)] {
		flags += " --id " + textfmt.ShellWord(id)
	}
	return flags
}

func (c *queueChecker) describeMatches(name string, found *queueFindings) (left []Leftover) {
	add := func(ids []string, purpose, command string) {
		l := Leftover{Kind: c.Kind, Broker: c.Broker, Queue: name, Count: int64(len(ids))}
		if command == "" {
			l.Next, l.Command = c.stepToEmpty(false)
		} else {
			l.Next, l.Command = c.stepWithCommand(purpose), command
		}
		left = append(left, l)
	}
	if len(found.ids) > 0 {
		command := ""
		if flags := found.idFlags(found.ids); flags != "" && c.Kind != leftRetrying { // a retry has soon moved on
			command = c.command("discard --no-store --from " + textfmt.ShellWord(name) + flags)
		}
		add(found.ids, "To remove them for good", command)
	}
	if len(found.inPlace) > 0 {
		command := ""
		if flags := found.idFlags(found.inPlace); flags != "" {
			command = c.command("park"+flags, c.Queue)
		}
		add(found.inPlace, "To have their consumer park them", command)
	}
	return left
}

// stepToEmpty says how messages that cannot be named one by one get out of their queue, and into the store.
func (c *queueChecker) stepToEmpty(isCostly bool) (next, command string) {
	switch {
	case c.Kind == leftRetrying:
		return "Erase again after their last attempt", ""
	case c.Kind == leftHeld && isCostly:
		return c.stepWithCommand("To end the hold once the service works"), c.command("resume --allow-side-effects", c.Queue)
	case c.Kind == leftHeld:
		return c.stepWithCommand("To end the hold once the service works"), c.command("resume", c.Queue)
	case c.Drained:
		return "Erase again when it has", ""
	case c.Troubled:
		return "Serve fails to take them into the store. Fix the cause, which this command names, and erase again", "holdfast store status"
	}
	return fmt.Sprintf("Add %s to dead_letters in serve's file, so that the store takes them, and erase again", c.Queue), ""
}

func (c *queueChecker) stepWithCommand(purpose string) string {
	return fmt.Sprintf("%s, run this with the URL of the broker %q in HOLDFAST_BROKER, and erase again", purpose, c.Broker)
}

func (c *queueChecker) command(words string, operands ...string) string {
	if c.namespace != "" {
		words += " --namespace " + textfmt.ShellWord(c.namespace)
	}
	return strings.TrimSpace("holdfast " + words + " " + textfmt.ShellOperands(operands...))
}
