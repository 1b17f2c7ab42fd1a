package dlqformat

import (
	"bytes"
	"encoding/base64"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Symfony's default serializer writes the whole envelope with PHP's serialize: first the stamps
// by class, then the message. It adds slashes, and uses base64 if the result is not UTF-8.
const (
	envelopeClass = `Symfony\Component\Messenger\Envelope`
	envelopeStart = `O:36:"` + envelopeClass + `":2:{`

	// symfonyHead is how many bytes of a body we read to describe its failure.
	symfonyHead = 1 << 20
)

var (
	envelopePlain = []byte(addSlashes.Replace(envelopeStart))

	// Base64 encodes three bytes at a time, so only whole triples have an encoding that does not depend on what follows.
	envelopeBase64 = base64.StdEncoding.AppendEncode(nil, envelopePlain[:len(envelopePlain)/3*3])
)

// phpEnvelope is a body whose stamps have been scanned.
type phpEnvelope struct {
	phpScanner
	countAt int // where the number of stamp classes begins
	stamps  []phpStamps
}

// phpStamps are the stamps of one class. They are text[from:to], and hold the values first to last.
type phpStamps struct {
	class       string
	from, to    int // they are text[from:to], with their key
	first, last int // the numbers of their first and last value: see [phpScanner]
}

func (s phpStamps) isFailureStamp() bool { return slices.Contains(failureStamps, s.class) }

// parseEnvelope returns nil for any other body. property may be nil.
func parseEnvelope(body []byte, property func(name, value string)) *phpEnvelope {
	var err error
	if bytes.HasPrefix(body, envelopeBase64) {
		body, err = base64.StdEncoding.AppendDecode(nil, body)
	}
	if !bytes.HasPrefix(body, envelopePlain) {
		return nil
	}
	e := &phpEnvelope{phpScanner: phpScanner{text: stripSlashes.Replace(string(body)), broken: err != nil, property: property}}
	e.expect(envelopeStart)
	e.key()
	e.expect("a:")
	// the envelope and its array
	e.countAt = e.pos
	e.values = 2
	for n := e.number(":{"); n > 0 && !e.broken; n-- {
		s := phpStamps{from: e.pos, first: e.values + 1}
		s.class = e.key()
		e.value(0)
		s.to = e.pos
		s.last = e.values
		e.stamps = append(e.stamps, s)
	}
	e.expect("}")
	return e
}

// failed reports whether Symfony has sent the envelope to a failure transport. e may be nil.
func (e *phpEnvelope) failed() bool {
	return e != nil && slices.ContainsFunc(e.stamps, func(s phpStamps) bool { return s.class == sentStamp })
}

// messageClass reads on after the stamps.
func (e *phpEnvelope) messageClass() string {
	e.key()
	e.take(len("O:"))
	return e.lengthPrefixed(`"`, `"`)
}

// withoutFailureStamps reads on after the stamps of a failed envelope. It returns the body without those of
// the failure, or nil if that might change the message.
func (e *phpEnvelope) withoutFailureStamps() []byte {
	miscounted := e.custom
	e.key()
	e.value(0)
	e.expect("}")
	isReadWhole := !e.broken && e.pos == len(e.text)
	hasMiscountedRefs := miscounted && len(e.refs) > 0
	if !isReadWhole || e.customRefs || hasMiscountedRefs {
		return nil
	}
	cut := slices.DeleteFunc(slices.Clone(e.stamps), func(s phpStamps) bool { return !s.isFailureStamp() })
	if len(cut) > len(failureStamps) { // PHP writes no key twice
		return nil
	}
	var out strings.Builder
	out.WriteString(e.text[:e.countAt] + strconv.Itoa(len(e.stamps)-len(cut)) + ":{")
	from := e.stamps[0].from
	for _, s := range cut {
		e.copyRange(&out, from, s.from, cut)
		from = s.to
	}
	e.copyRange(&out, from, len(e.text), cut)
	if e.broken {
		return nil
	}
	body := []byte(addSlashes.Replace(out.String()))
	if !utf8.Valid(body) {
		return base64.StdEncoding.AppendEncode(nil, body)
	}
	return body
}

// copyRange copies text[from:to], and gives its references the numbers that their values have
// after the cut. A reference to a value that is cut breaks e.
func (e *phpEnvelope) copyRange(out *strings.Builder, from, to int, cut []phpStamps) {
	for _, ref := range e.refs {
		if ref.from < from || ref.to > to {
			continue
		}
		value := ref.value
		for _, s := range cut {
			if ref.value > s.last {
				value -= s.last - s.first + 1
			} else if ref.value >= s.first {
				e.broken = true
			}
		}
		out.WriteString(e.text[from:ref.from] + strconv.Itoa(value))
		from = ref.to
	}
	out.WriteString(e.text[from:to])
}
