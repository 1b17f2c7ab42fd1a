package movecmd

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/cli/groupblock"
	"github.com/holdfast-mq/holdfast/internal/cli/queuesession"
	"github.com/holdfast-mq/holdfast/internal/cli/render"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/queues"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/triage"
)

// maxBodyInPreview is how many columns a preview gives to a body where the terminal does not limit them.
const maxBodyInPreview = 200

// previewStyle is how a command shows its preview.
type previewStyle struct {
	showsGroups bool // with one line for each group of messages that have failed for the same reason
	isResult    bool // on stdout and not on stderr, because nothing else follows, as in a dry run
}

// preview says what a move takes: one line for each group, and for a selection also its first messages.
type preview struct {
	r         *cmdutil.Runtime
	selection triage.Selection
	isResult  bool                  // see [previewStyle]
	groups    *groupblock.Collector // nil for a command that prints no groups
	unread    []groupblock.Block    // the places that are only counted
	examples  []string

	// These are for a replay.
	firstBody      string
	wrappers       int
	wrapperBody    string // of the first one that would be sent
	refusedWrapper bool
	malformed      int
	refused        int // for other reasons
	firstRefusal   string
}

func newPreview(r *cmdutil.Runtime, s triage.Selection, style previewStyle) *preview {
	p := &preview{r: r, selection: s, isResult: style.isResult}
	if style.showsGroups {
		p.groups = groupblock.NewCollector(r)
	}
	return p
}

func (p *preview) add(m *broker.Stored) {
	if p.r.JSON() {
		return
	}
	if p.groups != nil {
		p.groups.Add(m)
	}
	if p.hasConditions() && len(p.examples) < failures.Samples {
		e := triage.NewEntry(m, triage.Detail{})
		compared := comparedValues(p.selection, p.r.Hiding().Stored(m))
		p.examples = append(p.examples, fmt.Sprintf("  such as #%d %s%s", e.Position, render.Printable(render.OrDash(triage.Name(m))), compared))
	}
}

// hasConditions is false for a selection of whole groups, if their lines describe it.
func (p *preview) hasConditions() bool {
	others := p.selection
	if p.groups != nil {
		others.Groups = nil
	}
	return !others.Empty()
}

func (p *preview) addUnread(queue string, messages int, isEstimate bool) {
	text := "in " + queue + ", not read beforehand"
	if isEstimate {
		text = "or so " + text
	}
	p.unread = append(p.unread, groupblock.Block{Count: int64(messages), Headline: text})
}

// addCopy is for a message that a replay would send.
func (p *preview) addCopy(m *broker.Stored) {
	if p.firstBody == "" {
		p.firstBody = p.bodyOfCopy(m)
	}
	if moves.MayBeWrapper(m) {
		p.wrappers++
		if p.wrappers == 1 {
			p.wrapperBody = p.bodyOfCopy(m)
		}
	}
}

func (p *preview) addRefused(f triage.Refusal) {
	if queues.CodeOf(f.Why) == queues.Malformed {
		p.malformed++
		return
	}
	p.refused++
	p.firstRefusal = cmp.Or(p.firstRefusal, f.Why)
}

// refuseWrapper says, once, why a letter in the queue's own dead-letter queue is refused.
func (p *preview) refuseWrapper() {
	if !p.refusedWrapper {
		p.refusedWrapper = true
		p.r.Warnf("some dead letters look like a wrapper around the message, so they stay unless you confirm them in a terminal. %s", wrapperAdvice)
	}
}

const wrapperAdvice = "To send only the message, name its field with --payload-field body.FIELD"

// bodyOfCopy masks twice, because a rule may name a field of the wrapper or of the message in it.
func (p *preview) bodyOfCopy(m *broker.Stored) string {
	hiding := p.r.Hiding()
	outgoing := *hiding.Stored(m)
	inner, _ := outgoing.Unwrapped()
	message := *inner
	if inner == outgoing.Message {
		message.Body = outgoing.FreshBody()
	}
	outgoing.Message = &message
	e := hiding.Entry(&outgoing, triage.Detail{Body: true, Text: true, Bytes: utf8.UTFMax * maxBodyInPreview})
	text := cmp.Or(e.Decoded, e.BodyText)
	if text == "" {
		return "(" + textfmt.Count(len(message.Body), "byte") + ", not text)"
	}
	return render.Printable(strings.Join(strings.Fields(text), " "))
}

func (p *preview) output() io.Writer {
	if p.isResult {
		return p.r.Stdout
	}
	return p.r.Stderr
}

// print says how the filter was understood, shows its first matches, and then the groups.
func (p *preview) print() {
	if p.r.JSON() {
		return
	}
	if p.hasConditions() && (p.isResult || len(p.examples) > 0) {
		p.r.Notef("selects %s", render.Printable(queuesession.FilterOf(p.selection).Describe(time.Now())))
		p.printLines(p.examples)
	}
	if p.groups != nil {
		blocks := append(p.groups.Blocks(), p.unread...)
		_ = groupblock.PrintShort(&p.r.Printer, p.output(), blocks) // the result line reports a closed output
	}
}

func (p *preview) printLines(lines []string) {
	if p.isResult && p.r.JSON() {
		return
	}
	for _, line := range lines {
		fmt.Fprintln(p.output(), line)
	}
}

// printFirstBody prefers a body that looks like a wrapper, because the warning is about that one.
func (p *preview) printFirstBody() {
	if body := cmp.Or(p.wrapperBody, p.firstBody); body != "" && !p.r.JSON() {
		line := render.Truncate("first body: "+body, cmp.Or(p.r.TextWidth(), maxBodyInPreview))
		p.printLines([]string{line})
	}
}

func (p *preview) warnOfWrappers() {
	if p.wrappers > 0 {
		p.r.Warnf("what looks like a wrapper would be sent whole, in %s. %s", textfmt.Count(p.wrappers, "message"), wrapperAdvice)
	}
}

// comparedValues returns the fields of m that s compares, for a line of a preview.
func comparedValues(s triage.Selection, m *broker.Stored) string {
	root, err := filter.Parse(string(queuesession.FilterOf(s)), time.Now())
	if err != nil { // the flags allow more wildcards than a filter does
		return ""
	}
	seen := filter.Message{
		Format:  triage.Text,
		Headers: func() any { return dlqformat.DecodedHeaders(m.Message.Headers, m.Message.Body) },
		Body:    sync.OnceValue(func() content.Body { return content.Decode(m.Message) }),
	}
	return render.UnlessZero(", where ", render.Printable(seen.Compared(root)))
}

// maxPreviewUnasked is the longest queue that a command reads twice for a preview that nobody has to confirm.
const maxPreviewUnasked = 1000

// isWorthPreview reports whether a move should read a queue beforehand, only to show its errors. Call it after the count.
func isWorthPreview(session *queuesession.Session, queue string, depth broker.Depth) bool {
	if session.Runtime.JSON() || !session.Coverage.CostOf(queue).AllowsExtraRead() {
		return false
	}
	isCheap := !depth.Approximate && depth.Messages <= maxPreviewUnasked // Brokers with approximate counts bill each read.
	return queuesession.CanAsk(session.Runtime) || isCheap
}

// warnUnmatched warns if a filter has left out every message. That is no error, because scripts repeat filtered commands.
func warnUnmatched(r *cmdutil.Runtime, queue string, selection triage.Selection, o triage.Outcome) {
	rejected := o.Unmatched - o.Unchecked.Count // The filter could not judge the unchecked ones.
	mayMatch := o.Moved + o.Refused + o.Failed + o.Gone + o.Left()
	if !selection.Empty() && rejected > 0 && mayMatch == 0 {
		r.Warnf("%s: the filter matches none of %s%s", queue, textfmt.Count(rejected, "failed message"), queuesession.NoMatchHint(selection))
	}
}
