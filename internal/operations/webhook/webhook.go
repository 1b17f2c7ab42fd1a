// Package webhook posts the monitoring server's notifications as signed JSON, in the form that the receiver accepts.
// Start with [Hook.Notify].
package webhook

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/failures"
	"github.com/holdfast-mq/holdfast/internal/rules/incident"
)

// Hook is a receiver of notifications. All fields but Format are secrets, so no error may quote them. Without a Secret,
// requests are not signed.
type Hook struct {
	URL, Secret string
	Format      string // if it is empty, the URL's host decides
	RoutingKey  string // for PagerDuty
}

// Check returns what keeps a hook from working, as the end of a sentence about it.
func (h Hook) Check() error {
	switch {
	case !isHTTPURL(h.URL):
		return errors.New("needs a url that begins with https:// or http://")
	case !slices.Contains(formats, h.format()):
		return fmt.Errorf("has an unknown format: use one of %s", strings.Join(formats, ", "))
	case h.format() == formatPagerDuty && h.RoutingKey == "":
		return errors.New("needs a routing_key for PagerDuty: the key of an Events API v2 integration")
	case h.format() != formatPagerDuty && h.RoutingKey != "":
		return errors.New("has a routing_key, which is only for the format pagerduty")
	}
	return nil
}

func isHTTPURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" {
		return false
	}
	return u.Scheme == "http" || u.Scheme == "https"
}

// client follows no redirect. That could turn the POST into a GET, whose success would mean nothing.
var client = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

// Notify posts a digest (a batch of notifications), in several requests if the receiver needs that. Its errors never
// contain the URL, and say which notifications were delivered before the failure.
func (h Hook) Notify(ctx context.Context, d failures.Digest) error {
	var delivered []string
	for _, r := range h.requests(d) {
		if err := h.post(ctx, r); err != nil {
			return &incident.DeliveryError{Err: err, Delivered: delivered}
		}
		for _, n := range r.events {
			delivered = append(delivered, n.ID)
		}
	}
	return nil
}

func (h Hook) post(ctx context.Context, r request) error {
	body, err := json.Marshal(r.body)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, h.URL, bytes.NewReader(body))
	if err != nil {
		return errors.New("the webhook's URL is not valid")
	}
	req.Header.Set("Content-Type", "application/json")
	if h.Secret != "" {
		sign(req.Header, h.Secret, r.id(), body)
	}
	resp, err := client.Do(req)
	// The client's errors contain the URL, so they are replaced.
	if op, isNetworkError := errors.AsType[*net.OpError](err); isNetworkError {
		return fmt.Errorf("the webhook cannot be reached (%s failed)", op.Op)
	}
	if err != nil {
		return errors.New("the webhook gave no valid answer in time: check its address and its certificate")
	}
	_ = resp.Body.Close() // the body is not reported either, because it may repeat the URL
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the webhook answered with status %d", resp.StatusCode)
	}
	return nil
}
