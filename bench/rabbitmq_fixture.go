package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// cleanupTimeout allows for the doctor's thousands of queues. If the removal fails, `make bench` drops the rows of the part.
const cleanupTimeout = 5 * time.Minute

// rabbitFixture is a virtual host.
type rabbitFixture struct {
	*adminClient
	url  string
	drop func() error
}

func (s rabbitServer) prepare(ctx context.Context, _ int) (fixture, error) {
	url, drop, err := s.createVHost(ctx)
	if err != nil {
		return nil, err
	}
	h, err := openAdminClient(ctx, url, s.queueType)
	if err != nil {
		return nil, errors.Join(err, drop())
	}
	return &rabbitFixture{h, url, drop}, nil
}

func (s *rabbitFixture) env(c *stopwatch) runEnv { return runEnv{url: s.url, clock: c} }

func (s *rabbitFixture) remove() error {
	s.close()
	return s.drop()
}

// createVHost makes a virtual host for one run, so that every variant starts afresh. drop removes it with
// its content.
func (s rabbitServer) createVHost(ctx context.Context) (address string, drop func() error, err error) {
	u, err := url.Parse(s.url)
	if err != nil || u.User == nil {
		return "", nil, errors.New("the URL of the broker must be amqp://user:password@host:port/")
	}
	name := "bench-" + strings.ToLower(rand.Text()[:10])
	path := "/api/vhosts/" + name
	drop = func() error {
		// Also after an interrupt, or the queues would stay.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		return s.callManagement(ctx, http.MethodDelete, path, nil)
	}
	if err := s.callManagement(ctx, http.MethodPut, path, struct{}{}); err != nil {
		return "", nil, err
	}
	all := map[string]string{"configure": ".*", "write": ".*", "read": ".*"}
	if err := s.callManagement(ctx, http.MethodPut, "/api/permissions/"+name+"/"+url.PathEscape(u.User.Username()), all); err != nil {
		return "", nil, errors.Join(err, drop())
	}
	u.Path = "/" + name
	u.RawPath = ""
	return u.String(), drop, nil
}

// callManagement makes one request to the management API.
func (s rabbitServer) callManagement(ctx context.Context, method, path string, body any) error {
	var content bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&content).Encode(body); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(s.management, "/")+path, &content)
	if err != nil {
		return errors.New("the management URL is not one") // the error would show the password
	}
	if req.URL.User != nil {
		password, _ := req.URL.User.Password()
		req.SetBasicAuth(req.URL.User.Username(), password)
		req.URL.User = nil
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Errorf("management API: %w", err)
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("management API: %s %s: %s", method, path, resp.Status)
	}
	return nil
}
