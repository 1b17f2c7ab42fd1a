package console

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/user"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
)

// clientOfOrdinaryUser returns a client whose sockets belong to the test's user, or to nobody if that is root.
func clientOfOrdinaryUser(t *testing.T) (*http.Client, *user.User) {
	t.Helper()
	uid := os.Geteuid()
	if uid == 0 {
		uid = 65534
	}
	account, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		t.Fatal(err)
	}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		runtime.LockOSThread() // Setfsuid applies to one thread, and decides who owns its new sockets
		defer runtime.UnlockOSThread()
		if err := syscall.Setfsuid(uid); err != nil {
			return nil, err
		}
		defer func() { _ = syscall.Setfsuid(os.Geteuid()) }()
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	return &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}, account
}

func TestWithoutALoginOnlyTheOwnerRootAndTheGroupAreAdmitted(t *testing.T) {
	client, account := clientOfOrdinaryUser(t)
	uid, _ := strconv.Atoi(account.Uid)
	ownGroup, err := user.LookupGroupId(account.Gid)
	if err != nil {
		t.Fatal(err)
	}
	type request struct {
		client *http.Client
		users  localUsers
		all    bool
		want   string
	}
	const refusal = "or start it with --all-local-users"
	requests := map[string]request{
		"the owner":       {client, localUsers{owner: uid}, false, "you are anna"},
		"a member":        {client, localUsers{owner: uid + 1, group: ownGroup.Name}, false, "you are " + account.Username},
		"no member":       {client, localUsers{owner: uid + 1, group: "root"}, false, "usermod -aG root USER"},
		"without a group": {client, localUsers{owner: uid + 1, group: "no such group"}, false, refusal},
		"opened to all":   {client, localUsers{owner: uid + 1}, true, "you are anna"},
		"owned by root":   {client, localUsers{}, false, refusal},
	}
	if os.Geteuid() == 0 {
		requests["root"] = request{http.DefaultClient, localUsers{owner: uid}, false, "you are root"}
	}
	for name, c := range requests {
		auth := &authenticator{Access: Access{Local: "anna", AllLocalUsers: c.all}, local: c.users, ownerKey: ownerkey.New(t.TempDir())}
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if p, err := auth.authenticate(r); err != nil {
				http.Error(w, err.Error(), httpErrorOf(err).status)
			} else {
				_, _ = io.WriteString(w, "you are "+p.Name)
			}
		}))
		t.Cleanup(server.Close)
		answer, err := c.client.Get(server.URL)
		if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(answer.Body)
		_ = answer.Body.Close()
		if !strings.Contains(string(text), c.want) {
			t.Errorf("%s: status %d, %s", name, answer.StatusCode, text)
		}
	}
}

func TestWithoutALoginAnUnknownUserIsRefused(t *testing.T) {
	s := newReplaySite(t)
	var err error
	s.console, err = Handler(Config{Store: s.store})
	s.must(err)
	s.open("api/v1/status", nil, `"status":403`, "cannot tell which user you are", "--all-local-users") // it has no socket
}
