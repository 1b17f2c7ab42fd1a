package console

import (
	"strings"
	"testing"
)

func TestTheTimesOfASentenceFollowThePagesZone(t *testing.T) {
	got := string(withTimeElements("<b> at 06:06:32 UTC or 07:15 UTC, until 2 Jan 15:04 UTC"))
	for _, want := range []string{"&lt;b&gt;", `T06:06:32Z"`, ">06:06:32</time> or", `T07:15:00Z"`, `-01-02T15:04:00Z"`} {
		if !strings.Contains(got, want) {
			t.Errorf("%s lacks %s", got, want)
		}
	}
}
