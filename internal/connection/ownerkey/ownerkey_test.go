package ownerkey

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func ticketOf(link string) string {
	_, ticket, _ := strings.Cut(link, "once=")
	return ticket
}

func TestALinkWorksOnceAndOnlyForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := New("")
		first, late := ticketOf(key.Link("http://c")), ticketOf(key.Link("http://c"))
		session, ok := key.Redeem(first, time.Hour)
		if !ok || !key.IsSession(session) || key.IsSession(first) || key.Is(first) || key.Is(session) || key.Is("") {
			t.Fatalf("the link gives %q, %v", session, ok)
		}
		for name, ticket := range map[string]string{
			"spent": first, "of a session": session, "of another run": ticketOf(New("").Link("http://c")), "prolonged": "9" + late, "empty": "",
		} {
			if _, ok := key.Redeem(ticket, time.Hour); ok {
				t.Errorf("a ticket works that is %s", name)
			}
		}
		time.Sleep(LinkLifetime)
		if _, ok := key.Redeem(late, time.Hour); ok || !key.IsSession(session) {
			t.Error("the link outlasts its time, or the session ends with it")
		}
		time.Sleep(time.Hour)
		if key.IsSession(session) {
			t.Error("the session outlasts its time")
		}
	})
}

// echoServer answers with the key that it has got.
func echoServer(t *testing.T) netip.AddrPort {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.Header.Get(Header)) }))
	t.Cleanup(server.Close)
	return server.Listener.Addr().(*net.TCPAddr).AddrPort()
}

func keySentTo(t *testing.T, folder, host string) string {
	t.Helper()
	response, err := (&http.Client{Transport: Transport{Folder: folder}}).Get("http://" + host)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(response.Body)
	return string(text)
}

func TestTheKeyGoesOnlyToItsConsole(t *testing.T) {
	folder, console, other := t.TempDir(), echoServer(t), echoServer(t)
	key := New(folder)
	if _, err := key.Save(console); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(pathOf(folder, console)); err != nil || runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
		t.Errorf("the file is %v, %v", info, err)
	}
	byName := strings.Replace(console.String(), "127.0.0.1", "localhost", 1)
	if !key.Is(keySentTo(t, folder, console.String())) || !key.Is(keySentTo(t, folder, byName)) || keySentTo(t, folder, other.String()) != "" {
		t.Error("the key does not reach its console, or reaches another port")
	}
	transport := Transport{Folder: folder}
	if link := transport.Link("http://" + byName); !strings.HasPrefix(link, "http://"+console.String()+"/") || strings.Contains(link, key.secret) {
		t.Errorf("the link is %s", link)
	}
	for _, host := range []string{"127.0.0.2", "[::1]", "localhost.example.com"} { // no request is sent
		if found := transport.find(&url.URL{Scheme: "http", Host: strings.Replace(console.String(), "127.0.0.1", host, 1)}); found.secret != "" {
			t.Errorf("%s would get the key", host)
		}
	}
	key.Withdraw()
	if keySentTo(t, folder, console.String()) != "" {
		t.Error("the key outlasts its console")
	}
}

func TestADamagedFileIsNotSentAndIsWrittenAnew(t *testing.T) {
	folder, console := t.TempDir(), echoServer(t)
	key := New(folder)
	for _, text := range []string{"", key.secret[1:], key.secret + "\n" + key.secret, strings.Repeat("\x00", secretLength)} {
		if err := os.WriteFile(pathOf(folder, console), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if sent := keySentTo(t, folder, console.String()); sent != "" {
			t.Errorf("%q is sent as %q", text, sent)
		}
		if _, err := key.Save(console); err != nil || !key.Is(keySentTo(t, folder, console.String())) {
			t.Errorf("%q is not replaced: %v", text, err)
		}
	}
}
