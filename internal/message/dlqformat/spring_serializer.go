package dlqformat

import (
	"slices"
	"strings"
)

// On Kafka, Spring publishes a dead letter through the application's serializer. If that is one for JSON, raw bytes
// become a JSON string of base64: {} turns into "e30=", with the quotes. The serializer also replaces the producer's type
// header. This file restores the original. Where the message may have been such a string from the start, it refuses the
// replay until the user decides with --payload-field.

const (
	springTypeHeader    = "__TypeId__"     // the header with the Java class of the value
	springKeyTypeHeader = "__Key_TypeId__" // and with that of the key
	javaBytes           = "[B"             // Java's name for byte[]
	javaString          = "java.lang.String"
)

// springValueFailurePrefixes come before "exception-fqcn", the header with the exception's class. They are those of
// Spring Kafka, of its retry topics, and of Spring Cloud Stream.
var springValueFailurePrefixes = []string{"kafka_dlt-", "kafka_", "x-"}

// springKeyFailurePrefixes take their place if the record's key has caused the failure.
var springKeyFailurePrefixes = []string{"kafka_dlt-key-", "kafka_key-"}

// springPayload undoes what the serializer has done, or refuses the letter.
func springPayload(l DeadLetter) Payload {
	h := table(l.Headers)
	if l.Custom.sendsWholeBody() {
		return Payload{Body: l.Body}
	}
	payload := springValue(h, l.Body, l.Custom)
	keyType := h.last(springKeyTypeHeader)
	// Without a type, the key may have been treated as the value was.
	mayBeEncodedLikeValue := keyType == "" && payload.reencoded
	keyMayHaveBeenBytes := keyType == javaBytes || mayBeEncodedLikeValue || failedToDeserialize(h, springKeyFailurePrefixes)
	if _, encoded := quotedBase64([]byte(l.Key)); encoded && keyMayHaveBeenBytes {
		return Payload{reencoded: true, refusal: "Spring seems to have written its key in base64, so a copy would have another key"}
	}
	if payload.reencoded && serializerWroteTypeHeader(h, l.Custom) {
		payload.Dropped = []string{"any header " + springTypeHeader + " of its producer, which Spring has replaced (an edit can set it)"}
	}
	return payload
}

// springValue restores the record's value. Only a body that is a JSON string can have been encoded again. The user's
// setting decides first, and then the type header.
func springValue(h table, body []byte, c Custom) Payload {
	text, isString := quotedText(body)
	if !isString {
		return Payload{Body: body}
	}
	decoded, isBase64 := quotedBase64(body)
	valueType := h.last(springTypeHeader)
	mayBeBytes := valueType == javaBytes || valueType == ""
	switch {
	case isBase64 && c.bodyIsConfiguredAs(asBase64):
		return Payload{Body: decoded, reencoded: true}
	case c.bodyIsConfiguredAs(asText) && valueType != javaBytes:
		return Payload{Body: text, reencoded: true}
	case valueType == javaString: // the quotes may be the serializer's or the producer's
		return unclearEncoding(asText)
	case isBase64 && failedToDeserialize(h, springValueFailurePrefixes):
		return undeserializedValue(h, decoded)
	case isBase64 && mayBeBytes: // the producer may have sent this very string to a listener of bytes
		return unclearEncoding(asBase64)
	}
	return Payload{Body: body}
}

// undeserializedValue restores a value that Spring could not deserialize. The caller has removed the outer layer of
// base64, but each retry topic may have added another, and a layer may also be the producer's own. The result is
// certain if there was one layer, and the type header says bytes. Any other is accepted only if it is a JSON object or
// array.
func undeserializedValue(h table, value []byte) Payload {
	certain := h.last(springTypeHeader) == javaBytes // whether value is surely the original message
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

// unclearEncoding returns a refusal that suggests the setting for this encoding.
func unclearEncoding(encoding string) Payload {
	return Payload{
		reencoded: true, encodingIsUnclear: true,
		refusal: "Spring's JSON serializer may have encoded its body again. If so, its payload is " + wholeBody + ":" + encoding,
	}
}

// bodyIsConfiguredAs reports whether the user has given this encoding for the whole body, as in --payload-field
// body:base64.
func (c Custom) bodyIsConfiguredAs(encoding string) bool {
	return slices.Contains(c.Payload, wholeBody+":"+encoding)
}

func failedToDeserialize(h table, prefixes []string) bool {
	const class = ".DeserializationException"
	return slices.ContainsFunc(prefixes, func(p string) bool {
		return strings.HasSuffix(h.last(p+"exception-fqcn"), class) || strings.HasSuffix(h.last(p+"exception-cause-fqcn"), class)
	})
}

// serializerWroteTypeHeader reports whether the serializer has written the type header for the encoded value. The
// header is then wrong for the decoded message that a replay sends.
func serializerWroteTypeHeader(h table, c Custom) bool {
	class := h.last(springTypeHeader)
	isUnquotedText := class == javaString && c.bodyIsConfiguredAs(asText)
	isTypeOfRawValue := class == javaBytes || isUnquotedText
	if !isTypeOfRawValue || c.sendsWholeBody() {
		return false
	}
	prefixes := slices.Concat(springValueFailurePrefixes, springKeyFailurePrefixes)
	isSpringsLetter := slices.ContainsFunc(prefixes, func(p string) bool { return h.has(p + "exception-fqcn") })
	return isSpringsLetter
}

// addedTypeHeader returns the name of the type header if a replay must remove it.
func addedTypeHeader(h table, c Custom) []string {
	if serializerWroteTypeHeader(h, c) {
		return []string{springTypeHeader}
	}
	return nil
}

// springMessageClass returns the class of the message, unless the serializer has replaced it with that of bytes.
func springMessageClass(h table) string {
	if class := h.last(springTypeHeader); class != javaBytes {
		return class
	}
	return ""
}

// IsReencoded reports whether a library's serializer has encoded the value or the key of l again, or may have.
func IsReencoded(l DeadLetter) bool { return PayloadOf(l).reencoded }

// Base64Payload returns the original message if a library's serializer has written it as a JSON string of base64.
// Otherwise it reports false.
func Base64Payload(l DeadLetter) ([]byte, bool) {
	if _, encoded := quotedBase64(l.Body); !encoded {
		return nil, false
	}
	p := PayloadOf(l)
	text, _ := quotedText(l.Body)
	wasOnlyUnquoted := string(p.Body) == string(text)
	return p.Body, p.reencoded && p.refusal == "" && !wasOnlyUnquoted
}
