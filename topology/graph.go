package topology

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
)

// GraphFormat is how a graph is written. The set is closed.
type GraphFormat string

// The formats.
const (
	Mermaid GraphFormat = "mermaid"
	DOT     GraphFormat = "dot"
)

// The kinds of node. A node's id begins with its kind and "_".
const (
	exchangeNode  = "x"
	queueNode     = "q"
	blackHoleNode = "hole"
)

// edge is one arrow of a graph.
type edge struct {
	from, to  string // ids of nodes
	label     string
	guarantee Promise // how safely dead letters travel along it; empty for a binding or an alternate exchange
}

// Graph draws exchanges, queues, bindings and dead-letter paths, and shows how safely the broker moves each queue's
// dead letters. If they reach no queue, their arrow leads to a node called "black hole". rules has what depends on the
// broker's version: see [RulesOf].
func Graph(w io.Writer, t Topology, rules Rules, format GraphFormat) error {
	g := newGraph(t.sorted(), rules)
	switch format {
	case Mermaid:
		return g.mermaid(w)
	case DOT:
		return g.dot(w)
	default:
		return fmt.Errorf("topology: a graph is %s or %s, not %q", Mermaid, DOT, format)
	}
}

// graph is a drawing in no particular format.
type graph struct {
	nodes map[string]string // label by id
	order []string          // the ids, in the order in which they were added
	edges []edge
}

func newGraph(t Topology, rules Rules) *graph {
	g := &graph{nodes: map[string]string{}}
	for _, e := range t.Exchanges {
		if shouldDraw(t, e.Name) {
			g.addNode(exchangeNode, e.Name, cmp.Or(e.Name, "(default)")) // shouldDraw lets no empty name through
		}
	}
	for _, q := range t.Queues {
		g.addNode(queueNode, q.Name, q.Name)
	}
	for _, b := range t.Bindings {
		if b.Source == "" {
			continue // every queue is bound to the default exchange
		}
		kind := queueNode
		if b.ToExchange {
			kind = exchangeNode
		}
		g.ensureNode(exchangeNode, b.Source)
		g.ensureNode(kind, b.Destination)
		g.edges = append(g.edges, edge{from: nodeID(exchangeNode, b.Source), to: nodeID(kind, b.Destination), label: b.Key})
	}
	for _, e := range t.Exchanges {
		if e.Alternate != "" { // it gets the messages that no binding of e takes
			g.ensureNode(exchangeNode, e.Alternate)
			g.edges = append(g.edges, edge{from: nodeID(exchangeNode, e.Name), to: nodeID(exchangeNode, e.Alternate), label: "alternate"})
		}
	}
	x := NewIndex(&t)
	for _, p := range Paths(x, rules) {
		g.addDeadLetterEdges(p)
	}
	return g
}

// shouldDraw reports whether an exchange gets a node. The default exchange never does, and RabbitMQ's built-in ones
// only if something is bound to them.
func shouldDraw(t Topology, name string) bool {
	if name == "" {
		return false
	}
	isBuiltIn := strings.HasPrefix(name, Reserved) // such as amq.topic
	return !isBuiltIn || slices.ContainsFunc(t.Bindings, func(b Binding) bool { return b.Source == name })
}

// addDeadLetterEdges draws the first hop of a dead-letter path: the step from its queue, through the dead-letter
// exchange, to other queues. The arrows go straight to those, and are labelled with why messages leave, and how safely.
// Later hops are drawn with their own queues.
func (g *graph) addDeadLetterEdges(p Path) {
	causes := make([]string, len(p.Causes))
	for i, c := range p.Causes {
		causes[i] = string(c)
	}
	if len(p.Hops) == 0 { // no dead-letter exchange: show only why the queue drops messages by itself
		ownCauses := causes[1:] // the first is always "rejected", which is a consumer's doing
		g.addBlackHole(p.Queue, strings.Join(ownCauses, ", "))
		return
	}
	h := p.Hops[0]
	if h.Promise == BlackHole {
		g.addBlackHole(p.Queue, fmt.Sprintf("%s by %q", strings.Join(causes, ", "), h.Exchange))
		return
	}
	for _, to := range h.Reaches {
		g.edges = append(g.edges, edge{from: nodeID(queueNode, p.Queue), to: nodeID(queueNode, to), label: fmt.Sprintf("%s: %s", strings.Join(causes, ", "), h.Promise), guarantee: h.Promise})
	}
}

// addBlackHole draws that a queue loses messages. Each queue gets a black hole of its own.
func (g *graph) addBlackHole(queue, label string) {
	hole := nodeID(blackHoleNode, queue)
	g.addNode(blackHoleNode, queue, string(BlackHole))
	g.edges = append(g.edges, edge{from: nodeID(queueNode, queue), to: hole, label: label, guarantee: BlackHole})
}

// ensureNode adds a node for a name that is referenced but not declared.
func (g *graph) ensureNode(kind, name string) {
	if _, declared := g.nodes[nodeID(kind, name)]; !declared {
		g.addNode(kind, name, name+" (not declared)")
	}
}

func (g *graph) addNode(kind, name, label string) {
	id := nodeID(kind, name)
	if _, known := g.nodes[id]; !known {
		g.order = append(g.order, id)
	}
	g.nodes[id] = label
}

// nodeID returns an identifier that is valid in both formats, such as q_orders_2eparked for the queue orders.parked.
// Each byte other than a letter or a digit is written in hexadecimal, so different names get different identifiers.
func nodeID(kind, name string) string {
	var b strings.Builder
	b.WriteString(kind)
	b.WriteByte('_')
	for _, c := range []byte(name) {
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
			b.WriteByte(c)
		default:
			fmt.Fprintf(&b, "_%02x", c)
		}
	}
	return b.String()
}

func (g *graph) mermaid(w io.Writer) error {
	var b strings.Builder
	b.WriteString("flowchart LR\n")
	for _, id := range g.order {
		opening, closing := "[", "]" // the brackets choose the shape: a box
		switch {
		case strings.HasPrefix(id, exchangeNode+"_"): // a hexagon
			opening = "{{"
			closing = "}}"
		case strings.HasPrefix(id, blackHoleNode+"_"): // a circle
			opening = "(("
			closing = "))"
		}
		fmt.Fprintf(&b, "  %s%s\"%s\"%s\n", id, opening, mermaidText(g.nodes[id]), closing)
	}
	for _, e := range g.edges {
		arrow := "-->"
		if e.guarantee != "" {
			arrow = "-.->" // dotted, for dead letters
		}
		label := cmp.Or(e.label, " ") // a binding may have an empty key, but every arrow is written with a label
		fmt.Fprintf(&b, "  %s %s|\"%s\"| %s\n", e.from, arrow, mermaidText(label), e.to)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// mermaidText escapes s for a quoted label. Mermaid's escapes begin with #, so that needs one too: 35 is its code.
// A name may have a control character, which a terminal would obey, so those get an escape too.
func mermaidText(s string) string {
	var b strings.Builder
	for _, r := range s {
		switch {
		case r == '"':
			b.WriteString("#quot;")
		case r == '\n':
			b.WriteByte(' ')
		case r == '#', !unicode.IsPrint(r):
			fmt.Fprintf(&b, "#%d;", r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

func (g *graph) dot(w io.Writer) error {
	var b strings.Builder
	b.WriteString("digraph topology {\n  rankdir=LR;\n")
	for _, id := range g.order {
		shape := "box"
		switch {
		case strings.HasPrefix(id, exchangeNode+"_"):
			shape = "hexagon"
		case strings.HasPrefix(id, blackHoleNode+"_"):
			shape = "doublecircle"
		}
		fmt.Fprintf(&b, "  %s [label=%q, shape=%s];\n", id, g.nodes[id], shape)
	}
	for _, e := range g.edges {
		style := "solid"
		if e.guarantee != "" {
			style = "dashed"
		}
		fmt.Fprintf(&b, "  %s -> %s [label=%q, style=%s];\n", e.from, e.to, e.label, style)
	}
	b.WriteString("}\n")
	_, err := io.WriteString(w, b.String())
	return err
}
