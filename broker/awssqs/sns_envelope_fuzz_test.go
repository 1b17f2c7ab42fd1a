package awssqs

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
)

// FuzzOpenEnvelope: a body is taken for an envelope of SNS, or is the message as it is.
func FuzzOpenEnvelope(f *testing.F) {
	f.Add(`{"Type":"Notification","MessageId":"1","TopicArn":"arn:aws:sns:x","Message":"hello","MessageAttributes":{"a":{"Type":"Binary","Value":"AA=="}}}`)
	f.Add(`{"Type":"Notification","MessageId":"1","TopicArn":"arn:","Message":null}`)
	f.Add(` {"TopicArn"`)
	f.Fuzz(func(t *testing.T, body string) {
		e := parseSNSEnvelope(body)
		l := parseRawMessage(types.Message{Body: &body}, false)
		if view := l.decode(); e == nil && string(view.Body) != body {
			t.Errorf("no envelope, and %q became %q", body, view.Body)
		}
	})
}
