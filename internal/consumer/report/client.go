package report

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"unicode"

	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
)

// ErrUnknownToken is the answer to a wrong or missing token.
var ErrUnknownToken = errors.New("serve does not know this consumer's token")

// ErrNotAdmitted is the answer to a consumer that may not report, as to one on another machine than a console without a login.
var ErrNotAdmitted = errors.New("serve does not admit this consumer")

// Client posts a consumer's reports to serve, Holdfast's monitoring server.
type Client struct {
	url, broker, token string
	http               *http.Client
}

// NewClient returns a client for the URL of serve's web console. The URL's parameter broker gives serve's name for the
// consumer's broker. The errors quote neither argument, since both may contain secrets.
func NewClient(address, token string) (*Client, error) {
	u, err := url.Parse(address)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	if !isHTTP || u.Hostname() == "" || strings.Contains(address, "@") {
		return nil, errors.New("serve's URL must be that of its console, such as https://ops.example.com/holdfast, without a login")
	}
	query := u.Query()
	brokerName := query.Get("broker")
	query.Del("broker")
	if len(query) > 0 {
		return nil, errors.New("serve's URL takes only the parameter broker")
	}
	token = strings.TrimSpace(token)
	if strings.ContainsFunc(token, unicode.IsControl) {
		return nil, errors.New("serve's token must be one line of text")
	}
	u.RawQuery = ""
	noRedirects := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	client := &http.Client{CheckRedirect: noRedirects, Transport: ownerkey.Transport{Folder: ownerkey.Folder(os.Getenv)}}
	return &Client{url: u.JoinPath(Path).String(), broker: brokerName, token: token, http: client}, nil
}

// Post sends one report.
func (c *Client) Post(ctx context.Context, r Report) (Answer, error) {
	r.Broker = c.broker
	body, err := json.Marshal(r)
	if err != nil {
		return Answer{}, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, bytes.NewReader(body))
	if err != nil {
		return Answer{}, err
	}
	request.Header.Set("Content-Type", "application/json")
	if c.token != "" {
		request.Header.Set("Authorization", "Bearer "+c.token)
	}
	response, err := c.http.Do(request)
	if err != nil {
		return Answer{}, err
	}
	defer func() { _ = response.Body.Close() }()
	return readAnswer(response)
}

// Check returns the answer that a consumer of the queue would get, without registering as one.
func (c *Client) Check(ctx context.Context, queue, brokerID string) (Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	unattached := Consumer{Instance: rand.Text(), Condition: "well", Detached: true}
	return c.Post(ctx, Report{Queue: queue, BrokerID: brokerID, CheckOnly: true, Consumer: unattached})
}

// readAnswer decodes serve's answer. It insists on IntervalSeconds, which serve always sets. Otherwise an empty 200
// from a proxy would read as "not paused", and would end an operator's pause.
func readAnswer(response *http.Response) (Answer, error) {
	var answer struct {
		Answer
		Error string `json:"error"`
	}
	err := json.NewDecoder(io.LimitReader(response.Body, MaxBytes)).Decode(&answer)
	switch {
	case response.StatusCode == http.StatusUnauthorized:
		return Answer{}, ErrUnknownToken
	case response.StatusCode == http.StatusForbidden && answer.Error != "":
		return Answer{}, fmt.Errorf("%w (status 403): %.400s", ErrNotAdmitted, answer.Error)
	case response.StatusCode != http.StatusOK:
		return Answer{}, fmt.Errorf("serve answered with status %d: %.300s", response.StatusCode, cmp.Or(answer.Error, "check its URL"))
	case err != nil || answer.IntervalSeconds <= 0 || answer.Rate < 0:
		return Answer{}, errors.New("the answer is not that of holdfast serve: check its URL")
	}
	return answer.Answer, nil
}
