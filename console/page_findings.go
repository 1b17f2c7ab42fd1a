package console

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/operations/doctor"
	"github.com/holdfast-mq/holdfast/internal/operations/findings"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
	"github.com/holdfast-mq/holdfast/topology"
)

// This file has the doctor's page: its findings, and the map of the queues.

// findingsPage shows what the doctor has found on all brokers: settings and states that lose or delay messages.
type findingsPage struct {
	LookedAt time.Time        `json:"looked_at,omitzero"` // the oldest of the brokers' last polls
	Error    string           `json:"error,omitempty"`    // why the latest poll has failed
	Findings []doctor.Finding `json:"findings"`
	Blind    []string         `json:"blind,omitempty"`    // what the doctor could not inspect, and why
	Standing []string         `json:"standing,omitempty"` // Kafka partitions that have not moved, but may be well
	Checks   int              `json:"checks"`             // the most checks that have run on one broker
	Map      queueMap         `json:"map"`

	// Missed is true if a broker or a database that the doctor should examine has not answered.
	Missed bool `json:"missed,omitempty"`
}

func showFindings(rc *requestContext) (page findingsPage, err error) {
	s, status, err := rc.loadSnapshot()
	if err != nil {
		return page, err
	}
	doctorPolls := rc.doctorPolls()
	showBrokerName := len(doctorPolls) > 1
	for _, poll := range doctorPolls {
		poll.Report.Findings = explainedFindings(poll, s.queues)
		page.add(poll, showBrokerName)
	}
	slices.SortStableFunc(page.Findings, func(a, b doctor.Finding) int { return cmp.Compare(b.Severity, a.Severity) })
	page.Map = rc.drawMap(doctorPolls, s.queues, status.Backlogs)
	return page, nil
}

// explainedFindings returns the findings of a poll, with a pause, a limit or the brake as the cause where it is one.
func explainedFindings(poll Look, known []queueStatus) (all []doctor.Finding) {
	restraints := map[string]incident.Restraint{}
	for _, q := range known {
		if q.Broker == poll.Broker && q.Status != nil {
			restraints[q.Name] = q.Status.Restraint()
		}
	}
	for _, f := range poll.Report.Findings {
		all = append(all, findings.Explain([]doctor.Finding{f}, restraints[findings.QueueOf(f, poll.VHost)])...)
	}
	return all
}

// add adds the report of one broker. With showBrokerName, each of its texts begins with the broker's name.
func (page *findingsPage) add(poll Look, showBrokerName bool) {
	prefix := ""
	if showBrokerName {
		prefix = poll.Broker + ": "
	}
	for _, f := range poll.Report.Findings {
		f.Subject = prefix + f.Subject
		page.Findings = append(page.Findings, f)
	}
	for _, blind := range poll.Report.Blind {
		page.Blind = append(page.Blind, prefix+blind)
	}
	for _, standing := range poll.Report.Standing {
		page.Standing = append(page.Standing, prefix+standing)
	}
	page.Missed = page.Missed || poll.Err != nil || poll.Facts == nil || len(poll.Report.Missed) > 0
	page.Checks = max(page.Checks, poll.Report.Ran)
	switch {
	case poll.Facts != nil && (page.LookedAt.IsZero() || poll.Facts.Now.Before(page.LookedAt)):
		page.LookedAt = poll.Facts.Now
	case poll.Facts == nil && showBrokerName:
		page.Blind = append(page.Blind, prefix+"the doctor has no answer from this broker yet")
	}
	if poll.Err != nil {
		page.Error = strings.TrimSpace(page.Error + "\n" + prefix + poll.Err.Error())
	}
}

// The doctor's page has a map in three columns: exchanges, the queues that they feed, and where each queue's failed
// messages go. This section lays it out, and a template draws it as SVG. Start with [requestContext.drawMap].

// queueMap shows where the messages of each queue come from, and where they go if they fail.
type queueMap struct {
	Nodes []mapNode `json:"nodes"`
	Links []mapLink `json:"links"`
	More  int       `json:"more,omitempty"` // queues that are left out

	Height   int    `json:"-"` // in pixels
	hasStore bool   // serve takes the messages of the failure queues that it knows
	rows     [3]int // the next free row of each column
}

// The columns of the map.
const (
	exchangeColumn = iota
	queueColumn
	failedColumn
)

type mapNode struct {
	Name   string `json:"name"`
	Column int    `json:"column"` // 0 for an exchange, 1 for a queue, 2 for where failed messages go
	Note   string `json:"note,omitempty"`
	Tone   string `json:"-"` // its colour: good, warn, bad or none
	X, Y   int    `json:"-"`
}

// mapLink joins two nodes, by their indexes in the list.
type mapLink struct {
	From int    `json:"from"`
	To   int    `json:"to"`
	Tone string `json:"-"`
	Path string `json:"-"` // the curve, as an SVG path
}

const (
	nodeWidth, nodeHeight = 300, 28
	columnStep, rowStep   = 400, 36
	maxMappedQueues       = 40
)

// addNode returns the index of a node, and adds the node if it is new.
func (m *queueMap) addNode(n mapNode) int {
	if i := slices.IndexFunc(m.Nodes, func(o mapNode) bool { return o.Name == n.Name && o.Column == n.Column && o.Note == n.Note }); i >= 0 {
		return i
	}
	// An exchange or a failure queue stands beside the queue that was added last, or lower if that row is taken. A new
	// queue stands below the previous queue and its failure queues.
	row := max(m.rows[n.Column], m.rows[queueColumn]-1)
	if n.Column == queueColumn {
		row = max(m.rows[queueColumn], m.rows[failedColumn])
	}
	const leftMargin, topMargin = 1, 24
	n.X = leftMargin + n.Column*columnStep
	n.Y = topMargin + row*rowStep
	m.rows[n.Column] = row + 1
	m.Nodes = append(m.Nodes, n)
	m.Height = max(m.Height, n.Y+rowStep)
	return len(m.Nodes) - 1
}

func (m *queueMap) addLink(from, to int, tone string) {
	a, b := m.Nodes[from], m.Nodes[to]
	const bend = (columnStep - nodeWidth) / 2
	y1, y2 := a.Y+nodeHeight/2, b.Y+nodeHeight/2
	// An S-shaped curve, from the right edge of a to the left edge of b.
	curve := fmt.Sprintf("M%d %dC%d %d %d %d %d %d", a.X+nodeWidth, y1, b.X-bend, y1, b.X-bend, y2, b.X, y2)
	l := mapLink{From: from, To: to, Tone: tone, Path: curve}
	if !slices.Contains(m.Links, l) {
		m.Links = append(m.Links, l)
	}
}

// rabbitTopology is the exchanges and dead-letter paths of a RabbitMQ. It is empty for other brokers.
type rabbitTopology struct {
	index *topology.Index
	names doctor.Names             // tells Holdfast's own exchanges from the user's
	paths map[string]topology.Path // by queue: the route of its dead letters
}

// rabbitTopologyOf returns the topology of the polled virtual host, and the names of its source queues, which services
// consume.
func rabbitTopologyOf(poll Look) (rabbit rabbitTopology, sources []string) {
	rabbit = rabbitTopology{index: topology.NewIndex(&topology.Topology{}), paths: map[string]topology.Path{}}
	if poll.Facts == nil || poll.Facts.RabbitMQ == nil {
		return rabbit, nil
	}
	facts := poll.Facts.RabbitMQ
	if t := doctor.Topologies(facts)[poll.VHost]; t != nil {
		rabbit.index = topology.NewIndex(t)
		rabbit.names = poll.Facts.Names
	}
	for _, p := range topology.Paths(rabbit.index, topology.RulesOf(facts.Overview.Version)) {
		rabbit.paths[p.Queue] = p
	}
	for i := range facts.Queues {
		if q := &facts.Queues[i]; q.VHost == poll.VHost && !q.Exclusive && poll.Facts.RoleOf(q) == doctor.RoleSource {
			sources = append(sources, q.Name)
		}
	}
	return rabbit, sources
}

// drawMap maps the known queues, and on RabbitMQ all other source queues. The parameter "queue" narrows it to the names
// that contain that text.
func (rc *requestContext) drawMap(polls []Look, known []queueStatus, backlogs []failures.Backlog) (m queueMap) {
	m.hasStore = rc.Mirror == nil && !rc.onlyWatches()
	drainedQueues := map[queueKey][]string{} // for each source queue, the failure queues that the store takes
	for _, b := range rc.Brokers {
		for _, name := range b.sources() {
			parked, _ := b.Driver.ParkedPlace(name)
			drainedQueues[queueKey{b.Name, name}] = []string{parked}
		}
	}
	for _, b := range backlogs {
		drainedQueues[queueKey{b.Broker, b.Queue}] = append(drainedQueues[queueKey{b.Broker, b.Queue}], b.Place)
	}
	toDraw := map[queueKey]bool{}
	for _, q := range known {
		toDraw[queueKey{q.Broker, q.Name}] = true
	}
	topologies := map[string]*rabbitTopology{}
	for _, poll := range polls {
		rabbit, sources := rabbitTopologyOf(poll)
		topologies[poll.Broker] = &rabbit
		for _, name := range sources {
			toDraw[queueKey{poll.Broker, name}] = true
		}
	}
	maps.DeleteFunc(toDraw, func(key queueKey, _ bool) bool {
		return key.name == "" || !strings.Contains(key.name, rc.params.text("queue"))
	})
	byName := func(a, b queueKey) int { return strings.Compare(a.broker+" "+a.name, b.broker+" "+b.name) }
	for i, key := range slices.SortedFunc(maps.Keys(toDraw), byName) {
		if i >= maxMappedQueues {
			m.More++
			continue
		}
		showBrokerName := len(rc.Brokers) > 1
		m.addQueue(key, showBrokerName, drainedQueues[key], topologies[key.broker])
	}
	return m
}

// addQueue adds a source queue with its links. drained are its failure queues that the store takes. rabbit may be nil.
func (m *queueMap) addQueue(key queueKey, showBrokerName bool, drained []string, rabbit *rabbitTopology) {
	node := mapNode{Name: key.name, Column: queueColumn}
	if showBrokerName {
		node.Note = key.broker
	}
	queue := m.addNode(node)
	for _, name := range drained {
		end := mapNode{Name: name, Column: failedColumn}
		if m.hasStore {
			end.Note = "to the store"
			end.Tone = "good"
		}
		m.addLink(queue, m.addNode(end), "")
	}
	if rabbit != nil {
		rabbit.drawExchanges(m, queue)
		rabbit.drawFailureQueues(m, queue, drained)
	}
}

// drawExchanges links the user's own exchanges to the queue whose node has this index.
func (t *rabbitTopology) drawExchanges(m *queueMap, queue int) {
	for _, binding := range t.index.To(m.Nodes[queue].Name) {
		if binding.Source != "" && t.names.Role(binding.Source) == doctor.RoleForeign { // not Holdfast's
			exchange := m.addNode(mapNode{Name: binding.Source, Column: exchangeColumn})
			m.addLink(exchange, queue, "")
		}
	}
}

// drawFailureQueues links a queue to its dead-letter and parked queues, apart from the drained ones, which the map
// already has. If its rejected messages go nowhere, it draws a warning.
func (t *rabbitTopology) drawFailureQueues(m *queueMap, queue int, drained []string) {
	name := m.Nodes[queue].Name
	path := t.paths[name] // its dead letters come to rest in Ends, or go round in a Cycle, as for a retry
	for _, deadLetterQueue := range path.Ends {
		if slices.Contains(drained, deadLetterQueue) || len(path.Hops) == 0 {
			continue
		}
		guarantee := path.Hops[0].Promise // of the dead-lettering out of this queue
		node := mapNode{Name: deadLetterQueue, Column: failedColumn, Note: string(guarantee), Tone: "warn"}
		if guarantee == topology.Confirmed {
			node.Tone = ""
		}
		end := m.addNode(node)
		m.addLink(queue, end, "")
	}
	parked := name + topology.ParkedSuffix
	hasParkedQueue := t.index.Queue(parked) != nil
	keepsFailures := hasParkedQueue || len(drained) > 0 || len(path.Ends) > 0 || path.Cycle
	switch {
	case t.index.Queue(name) != nil && !keepsFailures:
		end := m.addNode(mapNode{Name: "nowhere", Column: failedColumn, Note: "rejected messages are deleted", Tone: "bad"})
		m.addLink(queue, end, "bad")
	case hasParkedQueue && !slices.Contains(drained, parked):
		end := mapNode{Name: parked, Column: failedColumn}
		if m.hasStore {
			end.Note = "not in the store"
		}
		m.addLink(queue, m.addNode(end), "")
	}
}
