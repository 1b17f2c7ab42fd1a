package dlqformat

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"strings"
	"time"
	"unicode/utf8"
)

// easyNetQ publishes a new message to one error queue for all consumers. Its JSON body holds the
// failed message, with its properties.
var easyNetQ = library{
	name: "EasyNetQ",
	read: func(l DeadLetter) (Record, bool) {
		e, ok := readEasyNetQ(l)
		if !ok {
			return Record{}, false
		}
		r := Record{ID: e.BasicProperties.MessageID, Error: e.Exception, ErrorType: exceptionClass(e.Exception)}
		r.Task, _, _ = strings.Cut(e.BasicProperties.Type, ",") // its assembly follows
		r.FailedAt, _ = time.Parse(time.RFC3339Nano, e.DateTime)
		return r, true
	},
	claimOfLetter: func(l DeadLetter) Claim {
		e, ok := readEasyNetQ(l)
		if !ok {
			return Claim{}
		}
		return Claim{Queue: e.Queue, Exchange: e.Exchange, Key: e.RoutingKey, Moved: true}
	},
}

// easyNetQError is the class EasyNetQ.SystemMessages.Error. Old versions have no Queue.
type easyNetQError struct {
	RoutingKey, Exchange, Queue, Exception, DateTime string

	Message         *string
	BasicProperties struct {
		MessageID, CorrelationID, ReplyTo, ContentType, ContentEncoding, Type, AppID string

		Headers   map[string]any
		Timestamp int64
		Priority  uint8
	}
}

// isEasyNetQ knows both ways in which EasyNetQ adds the assembly to the name of a type.
func isEasyNetQ(l DeadLetter) bool {
	const class = "EasyNetQ.SystemMessages.Error"
	return strings.HasPrefix(l.Type, class+",") || strings.HasPrefix(l.Type, class+":")
}

func readEasyNetQ(l DeadLetter) (*easyNetQError, bool) {
	if !isEasyNetQ(l) {
		return nil, false
	}
	e := &easyNetQError{}
	return e, decodeJSON(l.Body, e)
}

func unwrapEasyNetQ(l DeadLetter) (*Original, error) {
	e, ok := readEasyNetQ(l)
	if !ok || e.Message == nil {
		return nil, errors.New("the body is not an error report of EasyNetQ")
	}
	body, err := easyNetQBody(*e.Message)
	if err != nil {
		return nil, err
	}
	p := e.BasicProperties
	delete(p.Headers, "$type") // Json.NET names the class of the dictionary
	for name, v := range p.Headers {
		value, isClear := easyNetQHeader(v)
		if !isClear && !isDeathHeader(name) { // x-death is a list, but [Unwrap] drops it anyway
			return nil, errors.New("the type of a header is unclear: retry it with EasyNetQ.Hosepipe")
		}
		p.Headers[name] = value
	}
	o := &Original{
		Body: body, Headers: p.Headers, ID: p.MessageID, CorrelationID: p.CorrelationID, ReplyTo: p.ReplyTo,
		ContentType: p.ContentType, ContentEncoding: p.ContentEncoding, Type: p.Type, AppID: p.AppID, Priority: p.Priority,
	}
	if p.Timestamp != 0 {
		o.Timestamp = time.Unix(p.Timestamp, 0)
	}
	return o, nil
}

// easyNetQHeader accepts scalars, also with the type that a serializer has added. It refuses lists
// and tables, in which a string may be the base64 of the real one.
func easyNetQHeader(v any) (any, bool) {
	const timestampType, stringType, bytesType = 12, 13, 14 // of its class JsonHeaderType; numbers come before them

	object, isObject := v.(map[string]any)
	if !isObject {
		_, isList := v.([]any)
		return v, !isList
	}
	t := table(object)
	switch kind := t.count("Type"); {
	case kind == bytesType, strings.HasPrefix(t.text("$type"), "System.Byte[]"): // .NET receives strings as bytes
		text, err := base64.StdEncoding.DecodeString(t.text("Value") + t.text("$value"))
		return string(text), err == nil
	case kind == stringType, kind > 0 && kind < timestampType:
		return t["Value"], t.has("Value")
	}
	return nil, false
}

// easyNetQBody reads a body that was saved as UTF-8, which is the default, or as base64. The report does not say which.
func easyNetQBody(text string) ([]byte, error) {
	body := []byte(text)
	if text == "" || json.Valid(body) {
		return body, nil
	}
	switch decoded, err := base64.StdEncoding.DecodeString(text); {
	case err == nil && json.Valid(decoded):
		return decoded, nil
	case err == nil:
		return nil, errors.New("its body may be text or base64: retry it with EasyNetQ.Hosepipe")
	case bytes.ContainsRune(body, utf8.RuneError):
		return nil, errors.New("its body was binary, and EasyNetQ has saved it as text")
	}
	return body, nil
}
