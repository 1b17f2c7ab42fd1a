package console

import (
	"net/http/httptest"
	"os"
	"testing"
)

// Only root can give a socket to another user. Anybody else is the console's owner, whose reports count.
func TestOnlyAnAdmittedUsersReportGetsMoreThanThePause(t *testing.T) {
	s, h := pausedSite(t)
	server := httptest.NewServer(h)
	defer server.Close()
	if got := postReport(t, server.Client(), server.URL, "orders"); got.PauseOnly || !got.Paused || got.Rate != 20 {
		t.Errorf("the owner gets %+v", got)
	}
	if os.Geteuid() == 0 {
		client, _ := clientOfOrdinaryUser(t)
		checkOnlyPause(t, s, client, server.URL)
	}
}
