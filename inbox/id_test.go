package inbox_test

import (
	"testing"

	"github.com/holdfast-mq/holdfast"
	"github.com/holdfast-mq/holdfast/inbox"
)

func TestOf_finds_the_ids_of_other_libraries(t *testing.T) {
	type headers = map[string]any
	const position = "x-holdfast-record-position"
	for want, m := range map[string]holdfast.Message{
		"property":            {ID: "property", Headers: headers{"_watermill_message_uuid": "other"}},
		"watermill":           {Headers: headers{"_watermill_message_uuid": []byte("watermill")}},
		"watermill on sqs":    {ID: "s", Headers: headers{"_watermill_message_uuid": "watermill on sqs", "x-sqs-message-id": "s"}},
		"watermill on kafka":  {ID: "p", Headers: headers{"_watermill_message_uuid": "watermill on kafka", "x-holdfast-record-position": "p"}},
		"celery":              {Headers: headers{"id": "celery", "task": "pay", "lang": "py"}},
		"rebus":               {Headers: headers{"rbs2-msg-id": "rebus"}},
		"nservicebus":         {Headers: headers{"NServiceBus.MessageId": "nservicebus"}},
		"dramatiq":            {Body: []byte(`{"queue_name":"q","actor_name":"pay","args":[],"options":{},"message_id":"dramatiq"}`)},
		"laravel":             {Body: []byte(`{"uuid":"laravel","displayName":"Pay","job":"call","maxTries":null}`)},
		`"/shop" 1`:           {Headers: headers{"ce_id": "1", "ce_source": "/shop"}},
		`"/shop" 2`:           {Body: []byte(`{"data":{"id":"3"},"ID":"4","id":"2","source":"/shop","type":"paid","specversion":"1.0"}`)},
		`"/shop" 5`:           {ID: "p", Headers: headers{position: "p"}, Body: []byte(`{"specversion":"1.0","id":"5","source":"/shop","type":"paid"}`)},
		"beside an event":     {ID: "beside an event", Body: []byte(`{"specversion":"1.0","id":"5","source":"/shop","type":"paid"}`)},
		"quotes an event":     {Headers: headers{position: "quotes an event"}, Body: []byte(`{"id":"6","source":"web","type":"a","of":{"specversion":"1.0"}}`)},
		"event without an id": {Headers: headers{position: "event without an id"}, Body: []byte(`{"specversion":"1.0","id":null,"source":"/shop","type":"a"}`)},
		"sqs":                 {Headers: headers{"x-sqs-message-id": "sqs"}},
		"":                    {Headers: headers{"id": "of a customer"}, Body: []byte(`{"uuid":"of a customer"}`)},
	} {
		if got := inbox.Of(&m).Message; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
