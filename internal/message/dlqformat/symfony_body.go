package dlqformat

import (
	"bytes"
	"encoding/base64"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Symfony's default serializer writes a message with its stamps (metadata, such as the error) as one object, the
// envelope. It uses PHP's serialize, whose format php.go explains. In outline:
//
//	O:36:"…\Envelope":2:{ "stamps" a:N:{ CLASS a:1:{STAMP} … } "message" O:5:"Order":… }
//
// It then applies addslashes, and base64 if the result is not UTF-8. This file finds the stamps in such a body, and cuts
// out those of the failure.

const (
	envelopeClass = `Symfony\Component\Messenger\Envelope`
	envelopeStart = `O:36:"` + envelopeClass + `":2:{`

	// symfonyHeadBytes is how many bytes of a body are scanned to describe its failure.
	symfonyHeadBytes = 1 << 20
)

var (
	plainEnvelopePrefix = []byte(addSlashes.Replace(envelopeStart))

	// Base64 encodes three bytes at a time, so only whole triples have an encoding that does not depend on what follows.
	base64EnvelopePrefix = base64.StdEncoding.AppendEncode(nil, plainEnvelopePrefix[:len(plainEnvelopePrefix)/3*3])
)

// phpEnvelope is a body whose stamps have been scanned. Its scanner stands before the message.
type phpEnvelope struct {
	phpScanner
	countAt int // the index in text of the number of stamp classes
	stamps  []phpStamps
}

// phpStamps locates the stamps of one class in an envelope.
type phpStamps struct {
	class                 string
	from, to              int // they are text[from:to], with their key
	firstValue, lastValue int // PHP numbers the values of a text, so that references can name them
}

func (s phpStamps) isFailureStamp() bool { return slices.Contains(failureStamps, s.class) }

// parseEnvelope scans the stamps of an envelope. It returns nil for any other body. onMember is passed to the
// [phpScanner], and may be nil.
func parseEnvelope(body []byte, onMember func(name, value string)) *phpEnvelope {
	var err error
	if bytes.HasPrefix(body, base64EnvelopePrefix) {
		body, err = base64.StdEncoding.AppendDecode(nil, body)
	}
	if !bytes.HasPrefix(body, plainEnvelopePrefix) {
		return nil
	}
	e := &phpEnvelope{phpScanner: phpScanner{
		text: stripSlashes.Replace(string(body)), broken: err != nil, onMember: onMember,
	}}
	e.expect(envelopeStart)
	e.key() // "stamps"
	e.expect("a:")
	e.countAt = e.pos
	e.valueCount = 2 // the envelope and its array of stamps
	for n := e.number(":{"); n > 0 && !e.broken; n-- {
		s := phpStamps{from: e.pos, firstValue: e.valueCount + 1}
		s.class = e.key()
		e.value(0) // the list of this class's stamps
		s.to = e.pos
		s.lastValue = e.valueCount
		e.stamps = append(e.stamps, s)
	}
	e.expect("}")
	return e
}

// wasSentToFailureTransport reports whether Symfony has sent the envelope to a failure transport. e may be nil.
func (e *phpEnvelope) wasSentToFailureTransport() bool {
	return e != nil && slices.ContainsFunc(e.stamps, func(s phpStamps) bool { return s.class == sentStamp })
}

// messageClass returns the class of the message. It advances the scanner, so call it only once.
func (e *phpEnvelope) messageClass() string {
	e.key() // "message"
	e.take(len("O:"))
	return e.lengthPrefixed(`"`, `"`)
}

// withoutFailureStamps returns the body of a failed envelope without the stamps of the failure. It returns nil if the
// cut might change the message: the text is damaged, or has references that cannot be renumbered. It advances the
// scanner, so call it only once.
func (e *phpEnvelope) withoutFailureStamps() []byte {
	miscounted := e.hasCustomFormat // a stamp has a format of its own, so the values in the stamps could not be counted
	e.key()                         // "message"
	e.value(0)
	e.expect("}")
	isReadWhole := !e.broken && e.pos == len(e.text)
	hasMiscountedRefs := miscounted && len(e.refs) > 0
	if !isReadWhole || e.hasRefsInCustomFormat || hasMiscountedRefs {
		return nil
	}
	removed := slices.DeleteFunc(slices.Clone(e.stamps), func(s phpStamps) bool { return !s.isFailureStamp() })
	if len(removed) > len(failureStamps) { // a class appears twice, which PHP never writes
		return nil
	}
	// Write the new number of classes, and then the text between the cuts.
	var out strings.Builder
	out.WriteString(e.text[:e.countAt] + strconv.Itoa(len(e.stamps)-len(removed)) + ":{")
	from := e.stamps[0].from
	for _, s := range removed {
		e.copyRange(&out, from, s.from, removed)
		from = s.to
	}
	e.copyRange(&out, from, len(e.text), removed)
	if e.broken {
		return nil
	}
	body := []byte(addSlashes.Replace(out.String()))
	if !utf8.Valid(body) {
		return base64.StdEncoding.AppendEncode(nil, body)
	}
	return body
}

// copyRange copies text[from:to], and renumbers its references, because each value that is cut lowers the numbers of
// the later ones. A reference to a value that is cut sets e.broken.
func (e *phpEnvelope) copyRange(out *strings.Builder, from, to int, removed []phpStamps) {
	for _, ref := range e.refs {
		if ref.from < from || ref.to > to {
			continue
		}
		renumbered := ref.value
		for _, s := range removed {
			if ref.value > s.lastValue {
				renumbered -= s.lastValue - s.firstValue + 1
			} else if ref.value >= s.firstValue {
				e.broken = true
			}
		}
		out.WriteString(e.text[from:ref.from] + strconv.Itoa(renumbered))
		from = ref.to
	}
	out.WriteString(e.text[from:to])
}
