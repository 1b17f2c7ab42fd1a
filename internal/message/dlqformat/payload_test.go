package dlqformat

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
)

// reading is all that a view and a replay take from a letter.
func reading(l DeadLetter) string {
	if why := Refusal(l); why != "" {
		return "refused: " + why
	}
	p := PayloadOf(l)
	c := Origin(l)
	return fmt.Sprintf("%s|%s|%s|%s|%v|%v", Read(l).Error, c.Queue, c.Key, p.Body, p.Headers, p.Dropped)
}

func kafkaLetter(body string) DeadLetter {
	return DeadLetter{Queue: "t.dlq", Body: []byte(body), Headers: table{"x-holdfast-record-position": "t.dlq/0/0@1"}}
}

const failedInT = `{"originalTopic":"t","error":"no",`

var wrappers = [][2]string{
	{failedInT + `"payload":{"n": 2272963852315277554}}`, `no|t||{"n": 2272963852315277554}|map[]|[]`},
	{failedInT + `"payload":"{broken","key":"k"}`, `no|t|k|{broken|`},
	{failedInT + `"payload":{"error":"own","payload":{},"originalTopic":"u"}}`, `|{"error":"own","payload":{},"originalTopic":"u"}|`},
	{failedInT + `"id":"e1","type":"paid","data":{"n":1}}`, `refused: its body has other fields`},
	{failedInT + `"message":"it failed","data":[1]}`, `no|t||[1]|`},
	{failedInT + `"value":"eyJuIjoxfQ==","key":"a2V5"}`, `|{"n":1}|map[]|[the key in its wrapper]`},
	{failedInT + `"payloadBase64":"AAE="}`, "|\x00\x01|"},
	{failedInT + `"payload":{"key":"colour","value":"red"}}`, `t||{"key":"colour","value":"red"}|`},
	{failedInT + `"payload":{},"headers":{"tenant":"eu","n":7,"x-retry-count":3,"x-holdfast-id":"x","Nats-Msg-Id":"1"}}`, `|map[n:7 tenant:eu]|[]`},
	{failedInT + `"payload":{},"headers":{"CC":"x","list":[1]}}`, `|map[]|[some headers in its wrapper]`},
	{`{"source_queue":"t","Error":{"name":"TypeError","message":"no"},"original_message":"{}"}`, `TypeError: no|t||{}|`},
	{`{"topic":"t","reason":"no","originalMessage":{"offset":"4","key":"k","value":{"type":"Buffer","data":[104,105]}}}`, `no|t|k|hi|`},
	{failedInT + `"payload":null}`, "missing, null or unclear"},
	{failedInT + `"body":{},"data":{}}`, "missing, null or unclear"},
	{failedInT + `"payload":"abcd"}`, "text or base64"},
	{failedInT + `"payload":"\ufffd"}`, "was binary"},
	{`{"error":"no","payload":{}}`, "may be a wrapper"},
	{`{"reason":"declined","value":12,"topic":"t"}`, `|||{"reason":"declined","value":12,"topic":"t"}|`},
}

func TestWrapper_gives_its_message_or_is_refused(t *testing.T) {
	for _, c := range wrappers {
		l := kafkaLetter(c[0])
		if got := reading(l); !strings.Contains(got, c[1]) {
			t.Errorf("%s\n got %s\nwant %s", c[0], got, c[1])
		}
		l.DeadLettered = true
		ofSpring := kafkaLetter(c[0])
		ofSpring.Headers["kafka_dlt-exception-fqcn"] = "E"
		for _, whole := range []DeadLetter{l, ofSpring} {
			if got := reading(whole); !strings.Contains(got, "|"+c[0]+"|") {
				t.Errorf("its consumer failed on the wrapper itself, but: %s", got)
			}
		}
	}
}

func TestWrapper_with_named_fields(t *testing.T) {
	const body = `{"meta":{"why":"no","from":"t"},"order":"aGk="}`
	for setting, want := range map[string]string{"body.order:base64": "no|t||hi|", "body.order:text": "|aGk=|", "body": "no|t||" + body, "body.typo": "refused"} {
		wrapped, ordinary := kafkaLetter(body), kafkaLetter(`{"order":"aGk="}`)
		wrapped.Custom = Custom{Error: []string{"body.meta.why"}, Origin: []string{"body.meta.from"}, Payload: []string{setting}}
		ordinary.Custom = wrapped.Custom
		if got := reading(wrapped); !strings.Contains(got, want) || CheckPayload(setting) != nil {
			t.Errorf("%s: %s", setting, got)
		}
		if got := PayloadOf(ordinary).Body; string(got) != `{"order":"aGk="}` {
			t.Errorf("%s has unwrapped an ordinary message: %s", setting, got)
		}
	}
	for _, setting := range []string{"order", "body.", "body.a:hex"} {
		if CheckPayload(setting) == nil {
			t.Errorf("%s is accepted", setting)
		}
	}
}

func TestOrigin_stays_the_topic_that_a_setting_names(t *testing.T) {
	for header, l := range map[string]DeadLetter{
		"source_topic":     {Headers: table{"source_topic": "t", "source_consumer_group": "g", "source_attempts": "3"}},
		"x-original-topic": {Queue: "error.t.g", Headers: table{"x-original-topic": "t", "x-exception-fqcn": "E"}},
	} {
		without := Origin(l).Queue
		l.Custom.Origin = []string{header}
		if with := Origin(l).Queue; with != "t" || without != "t/g" {
			t.Errorf("%q with %s, and %q without", with, header, without)
		}
	}
}

func TestPayload_of_other_formats(t *testing.T) {
	t.Parallel()
	scheduled := func(action, truncated, body string) DeadLetter {
		return DeadLetter{Body: []byte(body), Headers: table{
			sqsID: "1", "SCHEDULE_ARN": "arn:aws:scheduler:r:1:schedule/s", "TARGET_ARN": "arn:aws:scheduler:::aws-sdk:" + action,
			"ERROR_CODE": "no", "IS_PAYLOAD_TRUNCATED": truncated,
		}}
	}
	for want, l := range map[string]DeadLetter{
		"no|topic|g|hi|map[]|[Subject]":                            scheduled("sns:publish", "false", `{"TopicArn":"topic","Message":"hi","Subject":"s","MessageGroupId":"g"}`),
		`arn:aws:events:r:1:event-bus/default||{"detail":{"n":1},`: scheduled("eventbridge:putEvents", "false", `{"Entries":[{"Detail":"{\"n\":1}"}]}`),
		"has cut its payload":                                      scheduled("sqs:sendMessage", "true", `{"QueueUrl":"q","MessageBody":"h"}`),
		"does not call":                                            scheduled("ecs:runTask", "false", `{}`),
		"late|t|":                                                  {Headers: table{"delayed-retry-topic": []any{"t_retry_5", "t"}, "delayed-retry-reason": []any{"late", "early"}}},
		"no|t||{raw|":                                              {Headers: table{"deserialization-failure-topic": "t", "deserialization-failure-reason": "no", "deserialization-failure-data": "{raw"}},
		"|||piped|":                                                {Body: []byte("piped"), Headers: table{"source_topic": "t", "source_consumer_group": "g"}},
	} {
		if got := reading(l); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestStuckCounter(t *testing.T) {
	t.Parallel()
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	fmt.Fprint(w, sentStamp)
	w.Close()
	delayed := []any{table{"queue": "delay_messages_messages_1000_retry", "reason": "expired"}}
	for name, l := range map[string]DeadLetter{
		"stuck: encrypted": {Body: []byte{1}, Headers: table{"x-death": delayed}},
		"stuck: gzip":      {Body: zipped.Bytes()},
		"stuck: base64":    {Headers: table{"stamps": base64.StdEncoding.EncodeToString([]byte(sentStamp))}},
		"readable":         {Headers: table{"x-death": delayed, stampHeader + sentStamp: "[]"}},
		"rejected":         {Body: zipped.Bytes(), Headers: table{"x-death": []any{table{"queue": "q", "reason": "rejected"}}}},
		"anybody's":        {Body: []byte("xyz")},
	} {
		if got := StuckCounter(l); (got != "") != strings.HasPrefix(name, "stuck") {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func FuzzWrapper(f *testing.F) {
	for _, c := range wrappers {
		f.Add(c[0])
	}
	f.Fuzz(func(t *testing.T, body string) {
		l := kafkaLetter(body)
		got := reading(l)
		if string(l.Body) != body || Read(l).Library == "" && string(PayloadOf(l).Body) != body {
			t.Errorf("a replay changes what no view explains: %s", got)
		}
	})
}
