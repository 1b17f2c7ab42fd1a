package gcppubsub

// Pub/Sub cannot change a message. So to retry one later, or to park it for a person, the driver publishes a copy with
// failure headers: a [broker.Capture], which records why and how often the message has failed.
//
// The copy must fit Pub/Sub's limits, although the original may already be close to them. So the failure headers are
// one JSON text, cut into "chunks" that each fit an attribute. To make more room, the driver shortens the error texts.
// Then it "folds" the message's smallest attributes into a second JSON text, which it unfolds on receipt. Last, a
// parked copy loses attributes. The body never changes.
//
// copyHeaders(attrs, keep) returns the attributes that keep selects, without those that describe a single delivery. The
// filter exceptCapture drops Holdfast's failure headers and folds, and exceptFailureHeaders drops the failure headers of
// other libraries as well.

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
	maxName       = 256  // bytes of an attribute's name
	maxValue      = 1024 // bytes of an attribute's value
	maxKey        = 1024 // bytes of the ordering key

	// Google documents 10 MB for a publish, the name of its topic included. Its client reads that as safeRequest, but
	// the service's refusals name maxRequest. So a copy is made to fit safeRequest, unless its body alone exceeds that.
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

	// maxText bounds two texts of a capture, in bytes: always its Cause, and its Error if that does not fit in full.
	maxText = 1024

	// maxChunks is how many attributes the failure headers take at most, if Error and Cause are cut to maxText and the
	// names of the message's topic and subscription are long.
	maxChunks = 6

	// reservedAttributes is how many attributes a message must leave free to be copied for a retry: those chunks, and
	// three for the driver's other attributes, such as the original's id and the time to wait.
	reservedAttributes = maxChunks + 3
)

// isPacked reports whether an attribute holds failure headers, or records attributes that made room for them.
func isPacked(name string) bool {
	return isChunk(name, attrCapture) || isChunk(name, attrFolded) || name == attrLeftOut
}

// isChunk reports whether name is one of the attributes that carry a JSON text. first is the name of the text's first
// chunk. The others are named first-1, first-2 and so on.
func isChunk(name, first string) bool {
	rest, ok := strings.CutPrefix(name, first)
	return ok && (rest == "" || rest[0] == '-')
}

func chunkName(first string, i int) string {
	if i == 0 {
		return first
	}
	return first + "-" + strconv.Itoa(i)
}

// encodeChunks writes v as JSON in attributes, each of at most maxValue bytes.
func encodeChunks(name string, v any) map[string]string {
	text, err := json.Marshal(v)
	if err != nil {
		return nil // cannot happen: v is made of text and numbers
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
	d.UseNumber() // keeps the digits of an integer, which would otherwise become a float64
	return d.Decode(v)
}

// copyWithCapture makes a copy of original for topic that carries the failure headers c, and the attributes in extra.
func copyWithCapture(topic string, original *pubsubpb.PubsubMessage, c *broker.Capture, extra map[string]string) (*pubsubpb.PubsubMessage, error) {
	if m := firstCopyThatFits(topic, original, copyHeaders(original.GetAttributes(), exceptCapture), shrinkingCaptures(c, extra), withFolding); m != nil {
		return m, nil
	}
	return nil, unsupported("a copy with failure headers, for which a message of %d bytes with %d attributes leaves no room", proto.Size(original), len(original.GetAttributes()))
}

// copyForParking is like copyWithCapture, but cannot fail. It leaves out the largest attributes until there is room,
// and lists them in attrLeftOut. Then it does without that list, and at last without the failure headers and the
// ordering key. leftOut names the missing attributes, for a warning.
func copyForParking(topic string, original *pubsubpb.PubsubMessage, c *broker.Capture) (m *pubsubpb.PubsubMessage, leftOut []string) {
	own := copyHeaders(original.GetAttributes(), exceptCapture)
	captures := shrinkingCaptures(c, nil)
	if m := firstCopyThatFits(topic, original, own, captures, withFolding); m != nil {
		return m, nil
	}
	size := func(name string) int { return len(name) + len(own[name]) }
	names := slices.SortedFunc(maps.Keys(own), func(a, b string) int { return size(b) - size(a) }) // largest first
	smallestCapture := captures[len(captures)-1]
	for i, name := range names {
		delete(own, name)
		added := maps.Clone(smallestCapture)
		added[attrLeftOut] = broker.CutText(strings.Join(names[:i+1], " "), maxValue)
		if m := firstCopyThatFits(topic, original, own, []map[string]string{added}, withFolding); m != nil {
			return m, names[:i+1]
		}
	}
	if m := firstCopyThatFits(topic, original, nil, captures, withoutFolding); m != nil {
		return m, names
	}
	return &pubsubpb.PubsubMessage{Data: original.GetData()}, append(names, "the failure headers")
}

// shrinkingCaptures encodes c as attributes, in progressively smaller forms. Each form includes extra.
func shrinkingCaptures(c *broker.Capture, extra map[string]string) (all []map[string]string) {
	full := fullCapture(c)
	short := full
	short.Error = fingerprint.Shorten(c.Error, maxText)
	noTexts := full
	noTexts.Error = ""
	noTexts.Cause = ""
	noTexts.FirstError = ""
	routingOnly := broker.Capture{ // only what decides whether to retry, hold or park
		ID: c.ID, Attempt: c.Attempt, Lap: c.Lap, Crashes: c.Crashes, Reason: c.Reason, Origin: c.Origin,
		FirstFailedAt: c.FirstFailedAt, Failures: c.Failures, Wait: c.Wait, RefusedSince: c.RefusedSince, Exhausted: c.Exhausted, Recorded: c.Recorded,
		Unpublished: c.Unpublished,
	}
	forms := []*broker.Capture{&full, &noTexts, &routingOnly}
	if short.Error != full.Error {
		forms = slices.Insert(forms, 1, &short)
	}
	for _, form := range forms {
		all = append(all, encodeCapture(*form, extra))
	}
	return all
}

// fullCapture is the largest form, with only Cause shortened. Error stays whole, because operators see failures grouped
// by that text, and the group may depend on its last line.
func fullCapture(c *broker.Capture) broker.Capture {
	full := *c
	full.Cause = fingerprint.Shorten(c.Cause, maxText)
	return full
}

// encodeCapture returns the chunks of attrCapture, and extra. The JSON has the headers' names without their prefix.
func encodeCapture(c broker.Capture, extra map[string]string) map[string]string {
	fields := map[string]any{}
	c.Each(func(name string, v any) { fields[strings.TrimPrefix(name, broker.HeaderPrefix)] = v })
	a := encodeChunks(attrCapture, fields)
	maps.Copy(a, extra)
	return a
}

// repack makes an error text fit that is too long for one attribute. That can happen if an operator has edited a
// message, or imports it from a file: each failure header is then an attribute of its own. repack replaces those in
// attrs with chunks of JSON, in their fullest form.
func repack(attrs map[string]string) {
	if len(attrs[broker.HeaderError]) <= maxValue {
		return
	}
	if c, _ := readCapture(attrs, anyQueue); c != nil {
		maps.DeleteFunc(attrs, func(name, _ string) bool { return broker.CaptureField(name) || isChunk(name, attrCapture) })
		maps.Copy(attrs, shrinkingCaptures(c, nil)[0])
	}
}

// importedAttributes returns the attributes for a message that an operator imports from a file into a subscription. If
// it arrives through one of the driver's own subscriptions, its failure headers are trusted and its fold is opened, but
// the message's producer may have forged both.
//
// So it opens the fold now, and drops any failure headers inside. It checks the other failure headers against from, the
// origin (topic, key and queue) that the import states. If they name another, it keeps only their history: the errors
// and their times, without what decides about retries or where a replay goes.
func importedAttributes(msg *pubsubpb.PubsubMessage, from broker.Origin) map[string]string {
	// Take everything but failure headers from the unfolded message. Then add back those that were outside the fold.
	attrs := copyHeaders(unfoldAttributes(msg).GetAttributes(), func(name string) bool { return !broker.FailureField(name) })
	maps.Copy(attrs, copyHeaders(msg.GetAttributes(), func(name string) bool { return !isChunk(name, attrFolded) }))
	if c, _ := readCapture(attrs, anyQueue); c != nil && c.Origin != from {
		attrs = copyHeaders(attrs, exceptCapture)
		maps.Copy(attrs, shrinkingCaptures(c.History(from), nil)[0])
	}
	return attrs
}

// The values of mayFold for firstCopyThatFits.
const withFolding, withoutFolding = true, false

// firstCopyThatFits makes a copy of original that has the attributes in own, and the first set in additions with which
// it fits. If none fits and mayFold is set, it tries them again with own folded. It returns nil if that fails too.
func firstCopyThatFits(topic string, original *pubsubpb.PubsubMessage, own map[string]string, additions []map[string]string, mayFold bool) *pubsubpb.PubsubMessage {
	for _, added := range additions {
		attrs := make(map[string]string, len(own)+len(added))
		maps.Copy(attrs, own)
		maps.Copy(attrs, added)
		if m := copyOf(original, attrs); fits(topic, m, original) {
			return m
		}
	}
	if !mayFold {
		return nil
	}
	for _, added := range additions {
		attrs := foldAttributes(own, maxAttributes-len(added))
		maps.Copy(attrs, added)
		if m := copyOf(original, attrs); fits(topic, m, original) {
			return m
		}
	}
	return nil
}

// fits reports whether m, a copy of original, is within the limits on the number of attributes and on a request's size.
func fits(topic string, m, original *pubsubpb.PubsubMessage) bool {
	size := requestSize(topic, m)
	limit := safeRequest
	if len(original.GetData()) > safeRequest {
		limit = maxRequest
	}
	return len(m.GetAttributes()) <= maxAttributes && size <= limit
}

func requestSize(topic string, list ...*pubsubpb.PubsubMessage) int {
	return proto.Size(&pubsubpb.PublishRequest{Topic: topic, Messages: list})
}

// foldAttributes reduces the number of attributes to limit, by moving the smallest into the chunks of attrFolded. If
// that is impossible, it returns them unchanged. The result is a new map.
func foldAttributes(own map[string]string, limit int) map[string]string {
	size := func(name string) int { return len(name) + len(own[name]) }
	names := slices.SortedFunc(maps.Keys(own), func(a, b string) int { return size(a) - size(b) })
	const leastChunk = maxValue - utf8.UTFMax + 1 // the least bytes in a full chunk, which ends between two characters
	kept := maps.Clone(own)
	folded := map[string]string{}
	jsonSize := len("{")
	for _, name := range names {
		delete(kept, name)
		folded[name] = own[name]
		// Add up the size of the fold's JSON attribute by attribute. Escapes can make it so large that no fold fits,
		// and encoding the whole fold at each step would then keep a worker busy for most of a second.
		encoded, _ := json.Marshal(map[string]string{name: own[name]}) // it is made of text
		jsonSize += len(encoded) - len("{")                            // its "}" counts for the comma, or for the end
		chunks := (jsonSize + leastChunk - 1) / leastChunk             // at most
		if chunks > limit {                                            // folding more cannot help
			break
		}
		if len(kept)+chunks <= limit {
			maps.Copy(kept, encodeChunks(attrFolded, folded))
			return kept
		}
	}
	return maps.Clone(own)
}

// unfoldAttributes returns msg as it was before it was folded. An import can bring a fold that a producer has forged.
// So it returns msg unchanged unless the fold is a JSON object (not null) of attributes that could be published.
func unfoldAttributes(msg *pubsubpb.PubsubMessage) *pubsubpb.PubsubMessage {
	if _, ok := msg.GetAttributes()[attrFolded]; !ok {
		return msg
	}
	unfolded := map[string]string{}
	if decodeChunks(msg.GetAttributes(), attrFolded, &unfolded) != nil || unfolded == nil || checkAttributes(unfolded) != nil {
		return msg
	}
	for name, v := range msg.GetAttributes() {
		if !isChunk(name, attrFolded) {
			unfolded[name] = v
		}
	}
	return &pubsubpb.PubsubMessage{
		Data: msg.GetData(), Attributes: unfolded, MessageId: msg.GetMessageId(), PublishTime: msg.GetPublishTime(), OrderingKey: msg.GetOrderingKey(),
	}
}

// anyQueue makes readCapture accept the failure headers of any queue.
const anyQueue = ""

// readCapture reads a message's failure headers, from chunks of JSON or from an attribute for each. It returns nil if
// there are none, and an error if they are invalid or were written for another queue than this one.
func readCapture(attrs map[string]string, queue string) (*broker.Capture, error) {
	if _, ok := attrs[attrCapture]; !ok {
		return broker.ReadCapture(func(name string) (any, bool) {
			v, ok := attrs[name]
			return v, ok
		}, queue)
	}
	fields := map[string]any{}
	if decodeChunks(attrs, attrCapture, &fields) != nil {
		return nil, fmt.Errorf("gcppubsub: capture: %s is not a JSON object", attrCapture)
	}
	return broker.ReadCapture(func(name string) (any, bool) {
		v, ok := fields[strings.TrimPrefix(name, broker.HeaderPrefix)]
		if n, number := v.(json.Number); number {
			v = n.String() // ReadCapture parses digits in a string, but does not know json.Number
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
