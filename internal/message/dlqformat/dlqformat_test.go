package dlqformat

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

const head = `{"queue_name":"q","actor_name":"a",`

// bodies are the ends of dramatiq's bodies, before and after a replay.
var bodies = map[string][2]string{
	"numbers":   {`"args":[1.10,NaN],"options":{"retries":2,"n":2272963852315277554,"f":1e400}}`, `"args":[1.10,NaN],"options":{"n":2272963852315277554,"f":1e400}}`},
	"arguments": {`"kwargs":{"options":{"retries":9}},"options":{"retries":2}}`, `"kwargs":{"options":{"retries":9}},"options":{}}`},
	"pipeline":  {`"options":{"pipe_target":{"options":{"retries":9}},"retries":2}}`, `"options":{"pipe_target":{"options":{"retries":9}}}}`},
	"escapes":   {`"options":{"traceback":"}\"options\":{\\"},"message_id":"{"}`, `"options":{},"message_id":"{"}`},
	"spaces":    {`"options": {"a": 1, "retries": 2, "b": 2} }`, `"options":{"a": 1,"b": 2} }`},
	"new":       {`"options": { "a": 1 }}`, `"options": { "a": 1 }}`},
	"broken":    {`"options":{"retries":2,}}`, `"options":{"retries":2,}}`},
	"no_object": {`"options":["retries",2]}`, `"options":["retries",2]}`},
}

func TestRenewBody(t *testing.T) {
	t.Parallel()
	for name, body := range bodies {
		if got := string(RenewBody([]byte(head + body[0]))); got != head+body[1] {
			t.Errorf("%s: %s", name, got)
		}
		if other := `{"order":` + head + body[0] + `,` + body[0]; string(RenewBody([]byte(other))) != other {
			t.Errorf("%s: somebody else's body has changed", name)
		}
	}
}

// No parser would get through these arguments.
func TestRead_skips_the_arguments(t *testing.T) {
	t.Parallel()
	body := head + `"args":` + strings.Repeat("[", 2*dramatiqTailBytes) + `,"options":{"retries":2},"message_id":"m"}`
	if got, want := Read(DeadLetter{Body: []byte(body)}), (Record{Library: "dramatiq", ID: "m", Task: "a", Attempts: 3}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}

func FuzzLetter(f *testing.F) {
	for _, body := range bodies {
		f.Add(`{}`, head+body[0])
	}
	f.Add(`{"laravel":{"attempts":2},"x-error":"e"}`, laravelJob)
	f.Add(`{}`, oldSneakers)
	f.Add(`{"rascal":{"originalQueue":"q","recovery":{"q":{"forwarded":1}},"error":{"code":7}}}`, "")
	f.Add(`{"MT-Reason":"fault","MT-Fault-InputAddress":"rabbitmq://b/q","MT-Fault-RetryCount":1e30}`, "")
	f.Add(`{"NServiceBus.FailedQ":"q","NServiceBus.TimeOfFailure":"2025-05-17 06:09:57:123456 Z"}`, "")
	f.Add(`{"x-exception-stacktrace":"E: x\n\tat y","x-original-routingKey":"q","x-comq-queue":[]}`, "")
	f.Fuzz(func(t *testing.T, headers, body string) {
		l := DeadLetter{Queue: "q_error", Body: []byte(body)}
		_ = json.Unmarshal([]byte(headers), &l.Headers)
		if r, c := Read(l), Origin(l); r.Attempts < 0 || len(r.ID) > maxName || len(c.Queue) > MaxRoute {
			t.Errorf("%+v, %+v", r, c)
		}
		Renew(l.Headers, Custom{})
		fresh := RenewBody(l.Body)
		if string(l.Body) != body {
			t.Error("the original has changed")
		}
		var before, after map[string]json.RawMessage
		if json.Unmarshal(l.Body, &before) != nil {
			return
		}
		err := json.Unmarshal(fresh, &after)
		delete(before, "options")
		delete(after, "options")
		if err != nil || !reflect.DeepEqual(before, after) {
			t.Errorf("more than the options has changed: %s, %v", fresh, err)
		}
	})
}
