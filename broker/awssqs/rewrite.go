package awssqs

import (
	"bytes"
	"encoding/base64"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// hasOwnForm reports whether l would change if it were decoded and published again.
func (l *rawMessage) hasOwnForm() bool {
	for name, v := range l.attributes {
		if name == attrTransfer || name == attrTimestamp || strings.Contains(aws.ToString(v.DataType), ".") {
			return true
		}
	}
	return l.sns != nil || len(l.attributes) == maxAttributes
}

// rewrite gives l a new body, and changes the attributes that differ between was and now. All else keeps its form:
// the envelope, a body in base64, and the label of a type.
func (l *rawMessage) rewrite(body []byte, was, now attributes) {
	newBody := l.body == "" || !bytes.Equal(l.decode().Body, body)
	if l.sns == nil {
		for _, name := range changedNames(was, now) {
			changeAttribute(l.attributes, name, now)
		}
		if newBody {
			l.body = encodeLike(l.body, body, l.attributes)
		}
		return
	}
	inner := l.sns.attributes()
	for _, name := range changedNames(was, now) {
		_, outside := l.attributes[name]
		_, stays := now[name]
		if outside {
			changeAttribute(l.attributes, name, now)
		}
		if stays && !outside || !stays && !staysInEnvelope(name) {
			changeAttribute(inner, name, now)
		}
	}
	text := *l.sns.Message
	if newBody {
		text = encodeLike(text, body, inner)
	}
	l.body = l.sns.rewrite(l.body, text, inner)
	l.sns = parseSNSEnvelope(l.body)
}

// staysInEnvelope is true for the records of a failure, unless a person has asked to remove them.
func staysInEnvelope(name string) bool {
	return broker.FailureField(name) && !slices.Contains(dlqformat.InUse().Remove, name)
}

// withoutRemovedHeaders applies [dlqformat.Custom].Remove to the envelope of l, if it has one.
func (l *rawMessage) withoutRemovedHeaders() *rawMessage {
	names := dlqformat.InUse().Remove
	if len(names) == 0 {
		return l
	}
	e := parseSNSEnvelope(l.body)
	if e == nil {
		return l
	}
	inner := e.attributes()
	for _, name := range names {
		delete(inner, name)
	}
	fresh := *l
	fresh.body = e.rewrite(l.body, *e.Message, inner)
	return &fresh
}

func changedNames(was, now attributes) (names []string) {
	all := maps.Clone(was)
	maps.Copy(all, now)
	for name := range all {
		if !reflect.DeepEqual(was[name], now[name]) {
			names = append(names, name)
		}
	}
	return names
}

// changeAttribute sets or removes one attribute of a, as now has it.
func changeAttribute(a attributes, name string, now attributes) {
	v, stays := now[name]
	if !stays {
		delete(a, name)
		return
	}
	if old := aws.ToString(a[name].DataType); old != typeRawText && strings.HasPrefix(old, aws.ToString(v.DataType)+".") {
		v.DataType = &old
	}
	a[name] = v
}

// encodeLike is [encodeBody], but keeps base64 if the old body was in it.
func encodeLike(old string, body []byte, a attributes) string {
	if attributeText(a, attrTransfer) != base64Encoding {
		return encodeBody(body, a)
	}
	if _, err := base64.StdEncoding.DecodeString(old); err == nil && len(body) > 0 {
		return base64.StdEncoding.EncodeToString(body)
	}
	delete(a, attrTransfer)
	return encodeBody(body, a)
}

// restoreWire writes an edited or imported message as its original was written.
func (o *outgoing) restoreWire(m *broker.Message) error {
	l, err := restoreRaw(&broker.Stored{Message: m, Native: map[string]string{nativeKey: m.Wire}}, false)
	if err != nil {
		return err
	}
	delete(l.attributes, packedName)
	o.body = l.body
	o.attributes = l.attributes
	return nil
}

// isReplayTo reports whether m is an operator's copy on its way to a consumer.
func isReplayTo(url string, m *broker.Message) bool {
	if m.Headers[broker.HeaderImported] != nil {
		return nameOf(m.Origin.Queue) == nameOf(url)
	}
	return m.Headers[broker.HeaderEdited] != nil
}
