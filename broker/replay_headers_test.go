package broker

import (
	"reflect"
	"testing"
	"time"
)

func TestCaptureFieldIsAllThatACaptureSets(t *testing.T) {
	t.Parallel()
	var c Capture
	fill(reflect.ValueOf(&c).Elem())
	n := 0
	c.Each(func(name string, _ any) {
		n++
		if !CaptureField(name) || !FailureField(name) {
			t.Errorf("%s is not replaced by a new capture", name)
		}
	})
	if n != len(captureFields) {
		t.Errorf("a capture sets %d fields, and %d are replaced", n, len(captureFields))
	}
}

// fill gives each field a value of its own, so that a new one is not forgotten.
func fill(v reflect.Value) {
	for i := range v.NumField() {
		switch f := v.Field(i); f.Interface().(type) {
		case time.Time:
			f.Set(reflect.ValueOf(time.Unix(int64(i), 0)))
		case time.Duration:
			f.SetInt(int64(time.Minute))
		case Origin:
			fill(f)
		case int:
			f.SetInt(int64(2 + i))
		case bool:
			f.SetBool(true)
		default:
			f.SetString(v.Type().Field(i).Name)
		}
	}
}

func TestFailureFieldIsWhatFailureAdded(t *testing.T) {
	t.Parallel()
	for name, added := range map[string]bool{
		HeaderReplayID: true, HeaderExpiration: true, "rejectionReason": true, "originalTopic": true, "x-attempt": true, HeaderEdited: false,
		"retries": false, "rascal": false, "retry-count": true,
		"x-tenant": false, "Content-Type": false, "X-Holdfast-Id": false,
	} {
		if FailureField(name) != added {
			t.Errorf("%s: %v", name, !added)
		}
	}
}

// table is a driver's own type.
type table map[string]any

func TestRenewLeavesWhatOthersKeepOfFailures(t *testing.T) {
	t.Parallel()
	rascal := table{"recovery": table{"orders": table{"republished": 3}}, "error": table{}, "originalRoutingKey": "order.new"}
	for name, tc := range map[string]struct{ headers, want map[string]any }{
		"rascal":        {map[string]any{"rascal": rascal}, map[string]any{"rascal": table{"originalRoutingKey": "order.new"}}},
		"celery":        {map[string]any{"task": "pay", "retries": 2, "expires": "soon"}, map[string]any{"task": "pay"}},
		"somebody_else": {map[string]any{"rascal": "yes", "retries": 2}, map[string]any{"rascal": "yes", "retries": 2}},
		"nothing":       {nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			if Renew(&Message{}, tc.headers); !reflect.DeepEqual(tc.headers, tc.want) {
				t.Errorf("%v, not %v", tc.headers, tc.want)
			}
		})
	}
	if len(rascal) != 3 {
		t.Errorf("the original has changed: %v", rascal)
	}
}
