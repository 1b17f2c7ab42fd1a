package gcppubsub

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

// Pub/Sub's limits on one message. Neither the client nor the emulators check them.
const (
	maxAttributes = 100
	maxName       = 256
	maxValue      = 1024
	maxKey        = 1024

	// Google documents 10 MB for a publish, the name of its topic included. Its client takes that for safeRequest, and
	// its refusals name maxRequest. A copy exceeds the first only if its body does.
	safeRequest = 10_000_000
	maxRequest  = 10 << 20
)

const (
	// attrCapture has the failure headers as JSON; where that is longer than a value may be, it goes on in
	// attrCapture-1 and so on.
	attrCapture = broker.HeaderPrefix + "capture"

	// attrFolded has, in the same form, attributes of the message's own that left no room for the failure headers.
	attrFolded = broker.HeaderPrefix + "folded"

	// attrLeftOut names the attributes that a parked copy had no room for.
	attrLeftOut = broker.HeaderPrefix + "left-out"

	// maxText is the most bytes of a cause on a copy, and of an error that does not fit in full.
	maxText = 1024

	// maxChunks is how many attributes the failure headers take at most, with long names in the origin and both texts
	// cut. reservedAttributes is how many a message must leave free to be retried or held: those, and our own.
	maxChunks          = 6
	reservedAttributes = maxChunks + 3
)

// isPacked reports whether an attribute holds failure headers, or records attributes that made room for them.
func isPacked(name string) bool {
	return isChunk(name, attrCapture) || isChunk(name, attrFolded) || name == attrLeftOut
}

func isChunk(name, of string) bool {
	rest, ok := strings.CutPrefix(name, of)
	return ok && (rest == "" || rest[0] == '-')
}

func chunkName(of string, i int) string {
	if i == 0 {
		return of
	}
	return of + "-" + strconv.Itoa(i)
}

// encodeChunks writes v as JSON in attributes, each of at most maxValue bytes.
func encodeChunks(name string, v any) map[string]string {
	text, err := json.Marshal(v)
	if err != nil {
		return nil // it is made of text and numbers
	}
	out := map[string]string{}
	for rest := string(text); rest != ""; {
		chunk := broker.CutText(rest, maxValue)
		out[chunkName(name, len(out))] = chunk
		rest = rest[len(chunk):]
	}
	return out
}

// decodeChunks reverses encodeChunks.
func decodeChunks(a map[string]string, name string, v any) error {
	var text strings.Builder
	for i := 0; ; i++ {
		chunk, ok := a[chunkName(name, i)]
		if !ok {
			break
		}
		text.WriteString(chunk)
	}
	d := json.NewDecoder(strings.NewReader(text.String()))
	d.UseNumber()
	return d.Decode(v)
}

// copyWithCapture makes a copy for topic that carries c. Attributes of the message's own are
// folded into few where they leave no room for it.
func copyWithCapture(topic string, p *pubsubpb.PubsubMessage, c *broker.Capture, extra map[string]string) (*pubsubpb.PubsubMessage, error) {
	if m := firstCopyThatFits(topic, p, copyHeaders(p.GetAttributes(), exceptCapture), shrinkingCaptures(c, extra), true); m != nil {
		return m, nil
	}
	return nil, unsupported("a copy with failure headers, for which a message of %d bytes with %d attributes leaves no room", proto.Size(p), len(p.GetAttributes()))
}

// copyForParking is like copyWithCapture, but cannot fail. The body is never touched: the largest attributes are left out until
// there is room, and left names them.
func copyForParking(topic string, p *pubsubpb.PubsubMessage, c *broker.Capture) (m *pubsubpb.PubsubMessage, left []string) {
	own, all := copyHeaders(p.GetAttributes(), exceptCapture), shrinkingCaptures(c, nil)
	if m := firstCopyThatFits(topic, p, own, all, true); m != nil {
		return m, nil
	}
	size := func(name string) int { return len(name) + len(own[name]) }
	names := slices.SortedFunc(maps.Keys(own), func(a, b string) int { return size(b) - size(a) })
	for i, name := range names {
		delete(own, name)
		note := maps.Clone(all[len(all)-1])
		note[attrLeftOut] = broker.CutText(strings.Join(names[:i+1], " "), maxValue)
		if m := firstCopyThatFits(topic, p, own, []map[string]string{note}, true); m != nil {
			return m, names[:i+1]
		}
	}
	if m := firstCopyThatFits(topic, p, nil, all, false); m != nil {
		return m, names
	}
	return &pubsubpb.PubsubMessage{Data: p.GetData()}, append(names, "the failure headers")
}

// shrinkingCaptures encodes c as attributes, in progressively smaller forms, each with those that the copy needs beside it.
func shrinkingCaptures(c *broker.Capture, extra map[string]string) (all []map[string]string) {
	full := fullCapture(c)
	short := full
	short.Error = fingerprint.Shorten(c.Error, maxText)
	lean := full
	lean.Error = ""
	lean.Cause = ""
	lean.FirstError = ""
	least := broker.Capture{
		ID: c.ID, Attempt: c.Attempt, Lap: c.Lap, Crashes: c.Crashes, Reason: c.Reason, Origin: c.Origin,
		FirstFailedAt: c.FirstFailedAt, Failures: c.Failures, Wait: c.Wait, RefusedSince: c.RefusedSince, Exhausted: c.Exhausted,
	}
	forms := []*broker.Capture{&full, &lean, &least}
	if short.Error != full.Error {
		forms = slices.Insert(forms, 1, &short)
	}
	for _, form := range forms {
		all = append(all, encodeCapture(*form, extra))
	}
	return all
}

// fullCapture is the largest form. The error stays whole: its group may depend on its last line.
func fullCapture(c *broker.Capture) broker.Capture {
	full := *c
	full.Cause = fingerprint.Shorten(c.Cause, maxText)
	return full
}

func encodeCapture(c broker.Capture, extra map[string]string) map[string]string {
	fields := map[string]any{}
	c.Each(func(name string, v any) { fields[strings.TrimPrefix(name, broker.HeaderPrefix)] = v })
	a := encodeChunks(attrCapture, fields)
	maps.Copy(a, extra)
	return a
}

// repack packs failure headers that edit or import has written as single attributes, if the error is too long for one.
func repack(a map[string]string) {
	if len(a[broker.HeaderError]) <= maxValue {
		return
	}
	if c, _ := readCapture(a, ""); c != nil {
		maps.DeleteFunc(a, func(name, _ string) bool { return broker.CaptureField(name) || isChunk(name, attrCapture) })
		maps.Copy(a, shrinkingCaptures(c, nil)[0])
	}
}

// importedAttributes are the attributes of p for a subscription of ours, where its failure headers are trusted and its fold is
// opened. Its producer may have written both, so neither may name another origin than from.
func importedAttributes(p *pubsubpb.PubsubMessage, from broker.Origin) map[string]string {
	a := copyHeaders(unfoldAttributes(p).GetAttributes(), exceptFailureHeaders)
	maps.Copy(a, copyHeaders(p.GetAttributes(), func(name string) bool { return !isChunk(name, attrFolded) }))
	if c, _ := readCapture(a, ""); c != nil && c.Origin != from {
		a = copyHeaders(a, exceptCapture)
		maps.Copy(a, shrinkingCaptures(c.History(from), nil)[0])
	}
	return a
}

// firstCopyThatFits makes a copy of p with its own attributes and the first note that fits, or returns nil if none
// does. If fold is set, it may fold the message's own attributes.
func firstCopyThatFits(topic string, p *pubsubpb.PubsubMessage, own map[string]string, notes []map[string]string, fold bool) *pubsubpb.PubsubMessage {
	for _, note := range notes {
		a := make(map[string]string, len(own)+len(note))
		maps.Copy(a, own)
		maps.Copy(a, note)
		if m := copyOf(p, a); fits(topic, m, p) {
			return m
		}
	}
	if !fold {
		return nil
	}
	for _, note := range notes {
		a := foldAttributes(own, maxAttributes-len(note))
		maps.Copy(a, note)
		if m := copyOf(p, a); fits(topic, m, p) {
			return m
		}
	}
	return nil
}

func fits(topic string, m, original *pubsubpb.PubsubMessage) bool {
	size := requestSize(topic, m)
	return len(m.GetAttributes()) <= maxAttributes && (size <= safeRequest || size <= maxRequest && len(original.GetData()) > safeRequest)
}

func requestSize(topic string, list ...*pubsubpb.PubsubMessage) int {
	return proto.Size(&pubsubpb.PublishRequest{Topic: topic, Messages: list})
}

// foldAttributes reduces the number of attributes to most, if possible, by merging the smallest into one text.
func foldAttributes(own map[string]string, most int) map[string]string {
	size := func(name string) int { return len(name) + len(own[name]) }
	names := slices.SortedFunc(maps.Keys(own), func(a, b string) int { return size(a) - size(b) })
	const leastChunk = maxValue - utf8.UTFMax + 1 // a chunk ends between two characters
	a, in, bytes := maps.Clone(own), map[string]string{}, len("{")
	for _, name := range names {
		delete(a, name)
		in[name] = own[name]
		// Encode each attribute alone. A producer could make all of them grow, and encoding the whole fold at each step
		// would then keep a worker busy for most of a second.
		one, _ := json.Marshal(map[string]string{name: own[name]}) // it is made of text
		bytes += len(one) - len("{")
		need := (bytes + leastChunk - 1) / leastChunk
		if need > most {
			break
		}
		if len(a)+need <= most {
			maps.Copy(a, encodeChunks(attrFolded, in))
			return a
		}
	}
	return maps.Clone(own)
}

// unfoldAttributes is p as it was before it was folded. An import can bring a producer's fold, which stays as it is unless it
// has attributes that can be published.
func unfoldAttributes(p *pubsubpb.PubsubMessage) *pubsubpb.PubsubMessage {
	if _, ok := p.GetAttributes()[attrFolded]; !ok {
		return p
	}
	in := map[string]string{}
	if decodeChunks(p.GetAttributes(), attrFolded, &in) != nil || in == nil || checkAttributes(in) != nil {
		return p
	}
	for name, v := range p.GetAttributes() {
		if !isChunk(name, attrFolded) {
			in[name] = v
		}
	}
	return &pubsubpb.PubsubMessage{
		Data: p.GetData(), Attributes: in, MessageId: p.GetMessageId(), PublishTime: p.GetPublishTime(), OrderingKey: p.GetOrderingKey(),
	}
}

// readCapture reads a message's failure headers, if they were written for queue: packed, or as an attribute for each field.
func readCapture(a map[string]string, queue string) (*broker.Capture, error) {
	if _, ok := a[attrCapture]; !ok {
		return broker.ReadCapture(func(name string) (any, bool) {
			v, ok := a[name]
			return v, ok
		}, queue)
	}
	fields := map[string]any{}
	if decodeChunks(a, attrCapture, &fields) != nil {
		return nil, fmt.Errorf("gcppubsub: capture: %s is not a JSON object", attrCapture)
	}
	return broker.ReadCapture(func(name string) (any, bool) {
		v, ok := fields[strings.TrimPrefix(name, broker.HeaderPrefix)]
		if n, number := v.(json.Number); number {
			v = n.String()
		}
		return v, ok
	}, queue)
}

// checkLimits refuses what Pub/Sub would refuse, and says which bound it was.
func checkLimits(topic string, m *pubsubpb.PubsubMessage) error {
	switch {
	case len(m.GetAttributes()) > maxAttributes:
		return limitError("%d attributes, and may have %d", len(m.GetAttributes()), maxAttributes)
	case requestSize(topic, m) > maxRequest:
		return limitError("%d bytes with the name of its topic, and may have %d", requestSize(topic, m), maxRequest)
	case len(m.GetOrderingKey()) > maxKey:
		return limitError("an ordering key of %d bytes, and it may have %d", len(m.GetOrderingKey()), maxKey)
	case !utf8.ValidString(m.GetOrderingKey()):
		return limitError("an ordering key that is not UTF-8 text")
	}
	return checkAttributes(m.GetAttributes())
}

func limitError(format string, args ...any) error {
	return fmt.Errorf("gcppubsub: a message has "+format+": %w", append(args, broker.ErrRefused)...)
}

func checkAttributes(a map[string]string) error {
	for name, v := range a {
		switch {
		case name == "" || len(name) > maxName:
			return limitError("an attribute whose name has %d bytes, and may have 1 to %d", len(name), maxName)
		case len(v) > maxValue:
			return limitError("%d bytes in attribute %.60q, and may have %d", len(v), name, maxValue)
		case !utf8.ValidString(name) || !utf8.ValidString(v):
			return limitError("attribute %.60q, which is not UTF-8 text", name)
		}
	}
	return nil
}
