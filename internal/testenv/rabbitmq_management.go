package testenv

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"
)

// These methods use RabbitMQ's management API, mainly to give a test its own virtual host and users.

// VHost creates a virtual host for this test alone, with full permissions for the broker's own user, and returns an
// AMQP URL to it. It is deleted, with all its queues, when the test ends.
func (r RabbitMQ) VHost(t testing.TB) string {
	t.Helper()
	name := uniqueName(t.Name())
	vhostURL, user, err := inVHost(r.URL, name)
	if err != nil {
		t.Fatalf("testenv: %s: %v", r.Name, err)
	}
	path := "/api/vhosts/" + name
	r.ManagementPut(t, path, struct{}{})
	t.Cleanup(func() { r.remove(t, path) })
	r.permit(t, name, user, ".*", ".*", ".*")
	return vhostURL
}

// User creates a user who has these permissions (regular expressions over names; "" matches nothing) on the virtual
// host of vhostURL, and none elsewhere. It returns the URL with the user's credentials. The user's name begins with
// name and is unique, and the user is deleted when the test ends.
func (r RabbitMQ) User(t testing.TB, vhostURL, name, configure, write, read string) string {
	t.Helper()
	name = uniqueName(name)
	password := randomHex(8)
	userURL, vhost, err := asUser(vhostURL, name, password)
	if err != nil {
		t.Fatalf("testenv: %s: %v", r.Name, err)
	}
	path := "/api/users/" + name
	r.ManagementPut(t, path, map[string]string{"password": password, "tags": ""})
	t.Cleanup(func() { r.remove(t, path) })
	r.permit(t, vhost, name, configure, write, read)
	return userURL
}

func (r RabbitMQ) permit(t testing.TB, vhost, user, configure, write, read string) {
	t.Helper()
	path := "/api/permissions/" + url.PathEscape(vhost) + "/" + url.PathEscape(user)
	r.ManagementPut(t, path,
		map[string]string{"configure": configure, "write": write, "read": read})
}

// Management makes one call to the management API. The path begins with /api/, its parts escaped (the default vhost is
// %2F). body, unless nil, is sent as JSON; the answer's JSON is read into out, unless nil. An answer other than 2xx
// fails the test.
func (r RabbitMQ) Management(t testing.TB, method, path string, body, out any) {
	t.Helper()
	if err := r.call(method, path, body, out); err != nil {
		t.Fatalf("testenv: %s: %v", r.Name, err)
	}
}

// ManagementGet reads the JSON at a path of the management API into out. See [RabbitMQ.Management].
func (r RabbitMQ) ManagementGet(t testing.TB, path string, out any) {
	t.Helper()
	r.Management(t, http.MethodGet, path, nil, out)
}

// ManagementPut sends body as JSON to a path of the management API. See [RabbitMQ.Management].
func (r RabbitMQ) ManagementPut(t testing.TB, path string, body any) {
	t.Helper()
	r.Management(t, http.MethodPut, path, body, nil)
}

var errNotFound = errors.New("it is not there")

// remove deletes a virtual host or a user. It reports an error without stopping the test, so that the other cleanups
// can go on.
//
// Deleting a virtual host with a thousand queues takes minutes, so a request can time out. The broker continues all the
// same, and remove asks again until the path is gone, for up to serviceTimeout.
func (r RabbitMQ) remove(t testing.TB, path string) {
	t.Helper()
	deadline := time.Now().Add(serviceTimeout)
	for {
		err := r.call(http.MethodDelete, path, nil, nil)
		if err == nil || errors.Is(err, errNotFound) {
			return
		}
		if !time.Now().Before(deadline) {
			t.Errorf("testenv: %s: cleaning up: %v", r.Name, err)
			return
		}
		time.Sleep(time.Second)
	}
}

// call is [RabbitMQ.Management], but returns the error. A 404 is errNotFound.
func (r RabbitMQ) call(method, path string, body, out any) error {
	var payload io.Reader
	if body != nil {
		encoded, err := json.Marshal(body)
		if err != nil {
			return fmt.Errorf("%s %s: %w", method, path, err)
		}
		payload = bytes.NewReader(encoded)
	}
	// The test's own context would not do, because it ends before the cleanups run.
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(r.ManagementURL, "/")+path, payload)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	// The broker may close an idle connection just as it is used again, and Go does not repeat a PUT then.
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		return fmt.Errorf("%s %s: %w", method, path, err)
	}
	if resp.StatusCode == http.StatusNotFound {
		return fmt.Errorf("%s %s: %w", method, path, errNotFound)
	}
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, answer)
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(answer, out); err != nil {
		return fmt.Errorf("%s %s: %w", method, path, err)
	}
	return nil
}

// inVHost returns the URL with another virtual host, and the user it connects as.
func inVHost(brokerURL, vhost string) (vhostURL, user string, err error) {
	u, err := url.Parse(brokerURL)
	if err != nil || u.User == nil {
		return "", "", fmt.Errorf("its URL has no credentials, or cannot be read")
	}
	return setVHost(u, vhost), u.User.Username(), nil
}

// asUser returns the URL with other credentials, and the virtual host it leads to.
func asUser(vhostURL, name, password string) (userURL, vhost string, err error) {
	u, err := url.Parse(vhostURL)
	if err != nil {
		return "", "", fmt.Errorf("its URL cannot be read")
	}
	u.User = url.UserPassword(name, password)
	vhost = strings.TrimPrefix(u.Path, "/")
	if vhost == "" {
		vhost = "/"
	}
	return u.String(), vhost, nil
}

func setVHost(u *url.URL, vhost string) string {
	u.Path = "/" + vhost
	u.RawPath = "/" + url.PathEscape(vhost)
	return u.String()
}

// uniqueName returns the start of s with a random suffix. Characters that might need escaping become "-".
func uniqueName(s string) string {
	const longest = 60
	plain := strings.Map(func(c rune) rune {
		switch {
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', c == '.', c == '_':
			return c
		}
		return '-'
	}, s)
	return plain[:min(len(plain), longest)] + "-" + randomHex(4)
}

func randomHex(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails
	return hex.EncodeToString(b)
}
