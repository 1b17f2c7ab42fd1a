package broker_test

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/broker"
)

func FuzzWantsReceipt(f *testing.F) {
	for _, box := range []string{"main1", "", "a.b", "a>b", "Main", "a\n", strings.Repeat("a", 32), strings.Repeat("a", 33)} {
		f.Add(box, "replay")
	}
	f.Add("main", "")
	f.Add("main", strings.Repeat("r", 129))
	word := regexp.MustCompile(`^[a-z0-9]{1,32}$`)
	f.Fuzz(func(t *testing.T, box, replay string) {
		_, _, ok := broker.WantsReceipt(map[string]any{broker.HeaderReceipt: box, broker.HeaderReplayID: replay})
		if ok != (word.MatchString(box) && box != "hold" && box != "parked" && replay != "" && len(replay) <= 128) {
			t.Errorf("box %q, replay %q: %v", box, replay, ok)
		}
	})
}

func FuzzReadNews(f *testing.F) {
	for _, body := range []string{`{"copy":"r","fate":"done"}`, `{}`, `null`, `text`, `{"copy":"r","fate":"parked","error":"` + strings.Repeat("é", 9000) + `"}`} {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		n, ok := broker.ReadReceipt(body)
		if !ok {
			return
		}
		written, err := json.Marshal(n)
		if again, _ := broker.ReadReceipt(written); err != nil || again != n || n.Copy == "" || len(n.Error) > 4<<10 {
			t.Errorf("%+v is read again as %+v (%v)", n, again, err)
		}
	})
}
