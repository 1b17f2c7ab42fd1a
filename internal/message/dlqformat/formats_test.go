package dlqformat

import "testing"

const (
	laravelJob  = `{"uuid":"u","displayName":"App\\Charge","job":"Handler@call","maxTries":3}`
	oldSneakers = `{"error":"no rate","num_attempts":3,"failed_at":"","payload":"eyJp\nZCI6MX0=\n","properties":"eyJ0eXBlIjoidCJ9\n","error_class":"KeyError"}`
)

func TestRead(t *testing.T) {
	t.Parallel()
	const declined = "Shop.CardException: declined"
	for want, l := range map[Record]DeadLetter{
		{Library: "Laravel", GroupedByQueue: true, ID: "u", Task: `App\Charge`, Attempts: 3}:             {Body: []byte(laravelJob), Headers: table{"laravel": table{"attempts": 2}}},
		{Library: "Sneakers", Task: "t", Error: "KeyError: no rate", ErrorType: "KeyError", Attempts: 3}: {Body: []byte(oldSneakers)},
		{Library: "Rebus", Error: declined, ErrorType: "Shop.CardException", Attempts: 5}: {
			Headers: table{rebusQueue: "q", rebusError: "System.AggregateException: 5 unhandled exceptions (declined)\n ---> " + declined},
		},
		{Error: "declined", Attempts: 3}: {Headers: table{"x-error": "declined", "x-retry-count": "2"}},
		{}:                               {Body: []byte(`{"error":"x","payload":"eA=="}`), Headers: table{"error": "x", "x-retries": 3}},
	} {
		if got := Read(l); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
}

func TestReplay_starts_afresh(t *testing.T) {
	t.Parallel()
	original := table{"attempts": 2}
	h := table{"laravel": original}
	if Renew(h, Custom{}); h.table("laravel").count("attempts") != 0 || original.count("attempts") != 2 {
		t.Errorf("copy %v, original %v", h, original)
	}
	if o, err := Unwrap(DeadLetter{Body: []byte(oldSneakers)}); o == nil || string(o.Body) != `{"id":1}` || o.Type != "t" {
		t.Errorf("%+v, %v", o, err)
	}
	if !FailureField("x-retry-count", Custom{}) || FailureField("x-error", Custom{}) {
		t.Error("of the usual headers, only counters should go")
	}
}
