package console

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
)

func newBrowser() *http.Client {
	jar, _ := cookiejar.New(nil) // it fails for no options
	return &http.Client{Jar: jar}
}

func wantPage(t *testing.T, client *http.Client, url string, status int, text string) {
	t.Helper()
	response, err := client.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	page, err := io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil || response.StatusCode != status || !strings.Contains(string(page), text) {
		t.Errorf("%s: status %d, %v, and want %d with %q:\n%s", url, response.StatusCode, err, status, text, page)
	}
}

// A console in somebody's own server learns its address and its prefix from the first request.
func TestWhereUsersHaveNoNameAMountedConsoleAdmitsOnlyItsOwner(t *testing.T) {
	t.Parallel()
	folder := t.TempDir()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }()
	h, err := Handler(Config{Store: newConfig(t).Store, OwnerKey: ownerkey.New(folder), Logger: slog.New(slog.NewJSONHandler(log, nil))})
	if err != nil {
		t.Fatal(err)
	}
	root := serveWithoutLookup(t, http.StripPrefix("/failures", h)).URL + "/failures"

	owner := ownerkey.Transport{Folder: folder}
	wantPage(t, &http.Client{Transport: owner}, root+"/api/v1/permissions", http.StatusOK, `"admin"`)
	wantPage(t, &http.Client{Transport: ownerkey.Transport{Folder: t.TempDir()}}, root+"/api/v1/permissions", http.StatusForbidden, "cannot tell")

	logged, _ := os.ReadFile(log.Name())
	links := regexp.MustCompile(`http://[^"]+`).FindAllString(string(logged), -1)
	if len(links) != 1 {
		t.Fatalf("the log is %s", logged)
	}
	first, second := newBrowser(), newBrowser()
	wantPage(t, first, root+"/messages", http.StatusForbidden, "holdfast login "+root)
	wantPage(t, first, root+"/assets/console.css", http.StatusOK, "")
	wantPage(t, first, links[0], http.StatusOK, "local, admin")
	wantPage(t, first, links[0], http.StatusOK, "local, admin") // it is signed in already
	wantPage(t, second, links[0], http.StatusForbidden, "has been used")
	wantPage(t, second, root+"/messages", http.StatusForbidden, "cannot tell")
	wantPage(t, second, owner.Link(root), http.StatusOK, "local, admin")
}

func TestTheOwnersKeyIsNoWayPastALogin(t *testing.T) {
	t.Parallel()
	folder, config := t.TempDir(), newConfig(t)
	config.OwnerKey = ownerkey.New(folder)
	h, err := Handler(config)
	if err != nil {
		t.Fatal(err)
	}
	server := serveWithoutLookup(t, h)
	if _, err := config.OwnerKey.Save(server.Listener.Addr().(*net.TCPAddr).AddrPort()); err != nil {
		t.Fatal(err)
	}
	wantPage(t, &http.Client{Transport: ownerkey.Transport{Folder: folder}}, server.URL+"/api/v1/permissions", http.StatusUnauthorized, "sign in first")
	wantPage(t, newBrowser(), config.OwnerKey.Link(server.URL), http.StatusUnauthorized, "Sign in")
}
