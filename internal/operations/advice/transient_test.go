package advice

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/message/fingerprint"
)

func TestAPartnersOutageIsNoBug(t *testing.T) {
	now := time.Now()
	a := &Advisor{Now: now, Queues: []Queue{{Name: "q", Consumers: 1, Releases: []string{"1.0"}}}}
	for text, outage := range map[string]bool{
		"httpx.HTTPStatusError: Server error '504 Gateway Timeout' for url 'http://bank/pay'": true,
		"AxiosError: Request failed with status code 504":                                     true,
		"dial tcp 10.0.0.1:443: connect: connection refused":                                  true,
		"AxiosError: Request failed with status code 400":                                     false,
		"order 504 has no currency":                                                           false,
		"KeyError: 'timeout'":                                                                 false,
		"the card was refused":                                                                false,
	} {
		g := &failures.Group{Title: fingerprint.Of(text).Title, Count: 1, Spans: map[failures.Source]failures.Span{{Queue: "q"}: {LastAt: now, LastRelease: "1.0"}}}
		if got := a.advise(g); got.Futile == outage || strings.HasPrefix(got.Do, "Keep trying") != outage {
			t.Errorf("%s: %+v", g.Title, got)
		}
	}
}
