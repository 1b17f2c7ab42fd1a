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
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/groupblock"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/queuesession"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/render"
	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/base/textfmt"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
	"github.com/holdfast-mq/holdfast/internal/operations/moves"
	"github.com/holdfast-mq/holdfast/internal/rules/filter"
	"github.com/holdfast-mq/holdfast/internal/rules/queues"
	"github.com/holdfast-mq/holdfast/triage"
)

// maxBodyInPreview is how many columns a preview gives to a body where the terminal does not limit them.
const maxBodyInPreview = 200

// previewStyle is how a command shows its preview.
type previewStyle struct {
	showsGroups bool // with one line for each group of messages that have failed for the same reason
	isResult    bool // on stdout and not on stderr, because nothing else follows, as in a dry run
}

// preview shows the user which messages a command is about to take, before it asks. The command adds the messages while
// it counts them, and then prints the preview. JSON output has no groups, examples or bodies.
type preview struct {
	r            *cmdutil.Runtime
	selection    triage.Selection
	isResult     bool                  // see [previewStyle]
	groups       *groupblock.Collector // nil for a command that prints no groups
	unreadQueues []groupblock.Block    // a line for each queue that was counted by its depth, and not read
	examples     []string              // the first messages that match, if the selection has conditions

	// A replay fills the rest. A wrapper is a body that looks like a failure report with the real message inside.
	firstBody                 string // as the service would get it
	wrappers                  int    // how many would be sent
	wrapperBody               string // the first of those
	hasWarnedOfRefusedWrapper bool
	malformed                 int // refused because their consumer could not decode them
	refused                   int // refused for other reasons
	firstRefusal              *queues.RefusalError
}

func newPreview(r *cmdutil.Runtime, selection triage.Selection, style previewStyle) *preview {
	p := &preview{r: r, selection: selection, isResult: style.isResult}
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

// hasConditions reports whether the selection needs explaining. A selection by --group alone does not if the preview
// has a line for each group.
func (p *preview) hasConditions() bool {
	unexplained := p.selection
	if p.groups != nil {
		unexplained.Groups = nil
	}
	return !unexplained.Empty()
}

// addUnread adds the messages of a queue that was counted, but not read.
func (p *preview) addUnread(queue string, messages int, isEstimate bool) {
	text := "in " + queue + ", not read beforehand"
	if isEstimate {
		text = "or so " + text
	}
	p.unreadQueues = append(p.unreadQueues, groupblock.Block{Count: int64(messages), Headline: text})
}

// addBodyOfCopy notes the body of a message that a replay would send.
func (p *preview) addBodyOfCopy(m *broker.Stored) {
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

func (p *preview) addRefused(refusal triage.Refusal) {
	if refusal.Err.Code == queues.Malformed {
		p.malformed++
		return
	}
	p.refused++
	p.firstRefusal = cmp.Or(p.firstRefusal, refusal.Err)
}

// warnOfRefusedWrapper says, once, why a replay leaves dead letters that it would otherwise send to the owner of their
// queue.
func (p *preview) warnOfRefusedWrapper() {
	if !p.hasWarnedOfRefusedWrapper {
		p.hasWarnedOfRefusedWrapper = true
		p.r.Warnf("some dead letters look like a wrapper around the message, so they stay unless you confirm them in a terminal. %s", wrapperAdvice)
	}
}

const wrapperAdvice = "To send only the message, name its field with --payload-field body.FIELD"

// bodyOfCopy returns the body that a replay of m would send, on one line. It hides secret values before and after
// unwrapping, because a rule for those may name a field of the wrapper, or of the message in it.
func (p *preview) bodyOfCopy(m *broker.Stored) string {
	hiding := p.r.Hiding()
	outgoing := *hiding.Stored(m)
	inner, _ := outgoing.Unwrapped()
	message := *inner
	if inner == outgoing.Message { // No library has wrapped it.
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
		blocks := append(p.groups.Blocks(), p.unreadQueues...)
		_ = groupblock.PrintShort(&p.r.Printer, p.output(), blocks) // If the output is closed, printing the result reports that.
	}
}

// printLines prints text, unless that would end up among the lines of JSON on stdout.
func (p *preview) printLines(lines []string) {
	if p.isResult && p.r.JSON() {
		return
	}
	for _, line := range lines {
		fmt.Fprintln(p.output(), line)
	}
}

// printFirstBody shows one body. It prefers a wrapper, because [preview.warnOfWrappers] is about to warn of that.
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

// comparedValues returns the values of m that a selection compares, as a phrase that starts with ", where", or "".
func comparedValues(selection triage.Selection, m *broker.Stored) string {
	root, err := filter.Parse(string(queuesession.FilterOf(selection)), time.Now())
	if err != nil { // The flags allow more wildcards than a filter does.
		return ""
	}
	forFilter := filter.Message{
		Format:  triage.Text,
		Headers: func() any { return dlqformat.DecodedHeaders(m.Message.Headers, m.Message.Body) },
		Body:    sync.OnceValue(func() content.Body { return content.Decode(m.Message) }),
	}
	return render.UnlessZero(", where ", render.Printable(forFilter.Compared(root)))
}

// maxPreviewUnasked is the longest queue that a command reads twice for a preview that nobody has to confirm.
const maxPreviewUnasked = 1000

// isWorthPreview reports whether a command should scan a queue beforehand, only to show its errors. Call it after
// [queuesession.Reader.Count], which finds out what the scan costs.
func isWorthPreview(session *queuesession.Session, queue string, depth broker.Depth) bool {
	if session.Runtime.JSON() || !session.Coverage.CostOf(queue).AllowsExtraRead() {
		return false
	}
	isCheap := !depth.Approximate && depth.Messages <= maxPreviewUnasked // Brokers with approximate counts bill each read.
	return queuesession.CanAsk(session.Runtime) || isCheap
}

// warnUnmatched warns if a filter has left out every message. That is no error, because scripts repeat filtered
// commands.
func warnUnmatched(r *cmdutil.Runtime, queue string, selection triage.Selection, outcome triage.Outcome) {
	rejected := outcome.Unmatched - outcome.Unchecked.Count // The filter could not judge the unchecked ones.
	mayMatch := outcome.Moved + outcome.Refused + outcome.Failed + outcome.Gone + outcome.Left()
	if !selection.Empty() && rejected > 0 && mayMatch == 0 {
		r.Warnf("%s: the filter matches none of %s%s", queue, textfmt.Count(rejected, "failed message"), queuesession.NoMatchHint(r, selection))
	}
}
