package dlqformat

import (
	"slices"
	"strings"
)

// Spring publishes a dead letter of Kafka through the application's serializer. One for JSON writes raw bytes as a string
// in base64, and replaces the producer's type header.

const (
	springType    = "__TypeId__"
	springKeyType = "__Key_TypeId__"
	javaBytes     = "[B"
	javaString    = "java.lang.String"
)

// springFailures are the prefixes of exception-fqcn: of the recoverer, of retry topics, and of Spring Cloud Stream.
var springFailures = []string{"kafka_dlt-", "kafka_", "x-"}

var springKeyFailures = []string{"kafka_dlt-key-", "kafka_key-"}

// springPayload undoes what the serializer has done, or refuses the letter.
func springPayload(l DeadLetter) Payload {
	h := table(l.Headers)
	if sendsWholeBody() {
		return Payload{Body: l.Body}
	}
	p := springValue(h, l.Body)
	keyType := h.last(springKeyType)
	mayBeLikeValue := keyType == "" && p.reencoded // without a type, the key may have been treated as the value was
	keyWasBytes := keyType == javaBytes || mayBeLikeValue || failedToDeserialize(h, springKeyFailures)
	if _, encoded := quotedBase64([]byte(l.Key)); encoded && keyWasBytes {
		return Payload{reencoded: true, refusal: "Spring seems to have written its key in base64, so a copy would have another key"}
	}
	if p.reencoded && hasSerializersType(h) {
		p.Dropped = []string{"any header " + springType + " of its producer, which Spring has replaced (an edit can set it)"}
	}
	return p
}

func springValue(h table, body []byte) Payload {
	text, isString := quotedText(body)
	if !isString {
		return Payload{Body: body}
	}
	decoded, isBase64 := quotedBase64(body)
	valueType := h.last(springType)
	mayBeBytes := valueType == javaBytes || valueType == ""
	switch {
	case isBase64 && wholeBodyIs(asBase64):
		return Payload{Body: decoded, reencoded: true}
	case wholeBodyIs(asText) && valueType != javaBytes:
		return Payload{Body: text, reencoded: true}
	case valueType == javaString:
		return unclearEncoding(asText)
	case isBase64 && failedToDeserialize(h, springFailures):
		return undeserializedValue(h, decoded)
	case isBase64 && mayBeBytes: // a listener of bytes may have got them from that very string
		return unclearEncoding(asBase64)
	}
	return Payload{Body: body}
}

// undeserializedValue gets the value without its outer layer of base64. Each retry topic may have added another.
func undeserializedValue(h table, value []byte) Payload {
	certain := h.last(springType) == javaBytes
	for {
		inner, encoded := quotedBase64(value)
		if !encoded {
			break
		}
		value = inner
		certain = false
	}
	if certain || isJSONContainer(value) {
		return Payload{Body: value, reencoded: true}
	}
	return unclearEncoding(asBase64)
}

func unclearEncoding(encoding string) Payload {
	return Payload{
		reencoded: true, unclear: true,
		refusal: "Spring's JSON serializer may have encoded its body again. If so, its payload is " + wholeBody + ":" + encoding,
	}
}

func wholeBodyIs(encoding string) bool {
	return slices.Contains(InUse().Payload, wholeBody+":"+encoding)
}

func failedToDeserialize(h table, prefixes []string) bool {
	const class = ".DeserializationException"
	return slices.ContainsFunc(prefixes, func(p string) bool {
		return strings.HasSuffix(h.last(p+"exception-fqcn"), class) || strings.HasSuffix(h.last(p+"exception-cause-fqcn"), class)
	})
}

// hasSerializersType reports whether the type header describes the letter, and not the message that a replay sends.
func hasSerializersType(h table) bool {
	kind := h.last(springType)
	isUnquotedText := kind == javaString && wholeBodyIs(asText)
	isTypeOfRawValue := kind == javaBytes || isUnquotedText
	if !isTypeOfRawValue || sendsWholeBody() {
		return false
	}
	prefixes := slices.Concat(springFailures, springKeyFailures)
	isSpringsLetter := slices.ContainsFunc(prefixes, func(p string) bool { return h.has(p + "exception-fqcn") })
	return isSpringsLetter
}

func serializersFields(h table) []string {
	if hasSerializersType(h) {
		return []string{springType}
	}
	return nil
}

// springTask returns the type of the message, if the letter still has it.
func springTask(h table) string {
	if kind := h.last(springType); kind != javaBytes {
		return kind
	}
	return ""
}

// IsReencoded reports whether a library's serializer has encoded the value or the key of l again, or may have.
func IsReencoded(l DeadLetter) bool { return PayloadOf(l).reencoded }

// Base64Payload returns the message that a library's serializer has written as a string in base64.
func Base64Payload(l DeadLetter) ([]byte, bool) {
	if _, encoded := quotedBase64(l.Body); !encoded {
		return nil, false
	}
	p := PayloadOf(l)
	text, _ := quotedText(l.Body)
	wasOnlyUnquoted := string(p.Body) == string(text)
	return p.Body, p.reencoded && p.refusal == "" && !wasOnlyUnquoted
}
