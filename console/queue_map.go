package console

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/doctor"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/topology"
)

// queueMap shows where the messages of each queue come from, and where they go if they fail.
type queueMap struct {
	Nodes []mapNode `json:"nodes"`
	Links []mapLink `json:"links"`
	More  int       `json:"more,omitempty"` // queues that are left out

	Height int `json:"-"`
	rows   [3]int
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
	Tone   string `json:"-"`
	X, Y   int    `json:"-"`
}

// mapLink joins two nodes, by their indexes in the list.
type mapLink struct {
	From int    `json:"from"`
	To   int    `json:"to"`
	Tone string `json:"-"`
	Path string `json:"-"`
}

const (
	nodeWidth, nodeHeight = 300, 28
	columnStep, rowStep   = 400, 36
	maxMappedQueues       = 40
)

// addNode finds or adds a node. It stands beside the queue that is being drawn, or below the others of its column.
func (m *queueMap) addNode(n mapNode) int {
	if i := slices.IndexFunc(m.Nodes, func(o mapNode) bool { return o.Name == n.Name && o.Column == n.Column && o.Note == n.Note }); i >= 0 {
		return i
	}
	row := max(m.rows[n.Column], m.rows[queueColumn]-1)
	if n.Column == queueColumn {
		row = max(m.rows[queueColumn], m.rows[failedColumn])
	}
	n.X = 1 + n.Column*columnStep
	n.Y = 24 + row*rowStep
	m.rows[n.Column] = row + 1
	m.Nodes = append(m.Nodes, n)
	m.Height = max(m.Height, n.Y+rowStep)
	return len(m.Nodes) - 1
}

func (m *queueMap) addLink(from, to int, tone string) {
	a, b := m.Nodes[from], m.Nodes[to]
	const bend = (columnStep - nodeWidth) / 2
	y1, y2 := a.Y+nodeHeight/2, b.Y+nodeHeight/2
	l := mapLink{from, to, tone, fmt.Sprintf("M%d %dC%d %d %d %d %d %d", a.X+nodeWidth, y1, b.X-bend, y1, b.X-bend, y2, b.X, y2)}
	if !slices.Contains(m.Links, l) {
		m.Links = append(m.Links, l)
	}
}

// rabbitTopology is the exchanges and dead-letter paths of a RabbitMQ. It is empty for other brokers.
type rabbitTopology struct {
	index *topology.Index
	names doctor.Names
	paths map[string]topology.Path
}

func rabbitTopologyOf(doctorPoll Look) (w rabbitTopology, sources []string) {
	w = rabbitTopology{index: topology.NewIndex(&topology.Topology{}), paths: map[string]topology.Path{}}
	if doctorPoll.Facts == nil || doctorPoll.Facts.RabbitMQ == nil {
		return w, nil
	}
	s := doctorPoll.Facts.RabbitMQ
	if t := doctor.Topologies(s)[doctorPoll.VHost]; t != nil {
		w.index = topology.NewIndex(t)
		w.names = doctorPoll.Facts.Names
	}
	for _, p := range topology.Paths(w.index, topology.RulesOf(s.Overview.Version)) {
		w.paths[p.Queue] = p
	}
	for i := range s.Queues {
		if q := &s.Queues[i]; q.VHost == doctorPoll.VHost && !q.Exclusive && doctorPoll.Facts.RoleOf(q) == doctor.RoleSource {
			sources = append(sources, q.Name)
		}
	}
	return w, sources
}

func (rc *requestContext) drawMap(doctorPolls []Look, known []queueStatus, backlogs []failures.Backlog) (m queueMap) {
	places := map[queueKey][]string{} // from which the store takes the failures of a queue
	for _, b := range rc.Brokers {
		for _, name := range b.sources() {
			parked, _ := b.Driver.ParkedPlace(name)
			places[queueKey{b.Name, name}] = []string{parked}
		}
	}
	for _, b := range backlogs {
		places[queueKey{b.Broker, b.Queue}] = append(places[queueKey{b.Broker, b.Queue}], b.Place)
	}
	all := map[queueKey]bool{}
	for _, q := range known {
		all[queueKey{q.Broker, q.Name}] = true
	}
	topologies := map[string]*rabbitTopology{}
	for _, l := range doctorPolls {
		w, sources := rabbitTopologyOf(l)
		topologies[l.Broker] = &w
		for _, name := range sources {
			all[queueKey{l.Broker, name}] = true
		}
	}
	maps.DeleteFunc(all, func(at queueKey, _ bool) bool {
		return at.name == "" || !strings.Contains(at.name, rc.params.text("queue"))
	})
	for i, at := range slices.SortedFunc(maps.Keys(all), func(a, b queueKey) int { return strings.Compare(a.broker+" "+a.name, b.broker+" "+b.name) }) {
		if i >= maxMappedQueues {
			m.More++
			continue
		}
		self := m.addNode(mapNode{Name: at.name, Column: queueColumn, Note: map[bool]string{true: at.broker}[len(rc.Brokers) > 1]})
		for _, place := range places[at] {
			m.addLink(self, m.addNode(mapNode{Name: place, Column: failedColumn, Note: "to the store", Tone: "good"}), "")
		}
		if w := topologies[at.broker]; w != nil {
			w.draw(&m, self, places[at])
		}
	}
	return m
}

func (w *rabbitTopology) draw(m *queueMap, self int, stored []string) {
	name := m.Nodes[self].Name
	for _, b := range w.index.To(name) {
		if b.Source != "" && w.names.Role(b.Source) == doctor.RoleForeign {
			m.addLink(m.addNode(mapNode{Name: b.Source, Column: exchangeColumn}), self, "")
		}
	}
	path := w.paths[name]
	for _, end := range path.Ends {
		if !slices.Contains(stored, end) && len(path.Hops) > 0 {
			n := mapNode{Name: end, Column: failedColumn, Note: string(path.Hops[0].Promise), Tone: "warn"}
			if path.Hops[0].Promise == topology.Confirmed {
				n.Tone = ""
			}
			m.addLink(self, m.addNode(n), "")
		}
	}
	if w.index.Queue(name) != nil && len(path.Ends) == 0 && len(stored) == 0 && w.index.Queue(name+topology.ParkedSuffix) == nil && !path.Cycle {
		m.addLink(self, m.addNode(mapNode{Name: "nowhere", Column: failedColumn, Note: "rejected messages are deleted", Tone: "bad"}), "bad")
	} else if parked := name + topology.ParkedSuffix; w.index.Queue(parked) != nil && !slices.Contains(stored, parked) {
		m.addLink(self, m.addNode(mapNode{Name: parked, Column: failedColumn, Note: "not in the store"}), "")
	}
}
