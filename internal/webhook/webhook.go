// Package webhook posts the failure store's notifications as signed JSON, in a form that Slack accepts.
package webhook

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/failures"
)

// Hook is a receiver. Both fields are secrets. Without a Secret, requests are not signed.
type Hook struct{ URL, Secret string }

// ValidURL reports whether a hook can have this URL.
func ValidURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Hostname() != "" && (u.Scheme == "http" || u.Scheme == "https")
}

// A redirect would turn the POST into a GET, whose success means nothing.
var client = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

// Notify posts a digest. Its errors never contain the URL.
func (h Hook) Notify(ctx context.Context, d failures.Digest) error {
	body, err := json.Marshal(map[string]any{"text": text(d), "mrkdwn": false, "unfurl_links": false, "unfurl_media": false, "events": d.Events, "more": d.More})
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, h.URL, bytes.NewReader(body))
	if err != nil {
		return errors.New("the webhook's URL is not valid")
	}
	req.Header.Set("Content-Type", "application/json")
	if h.Secret != "" {
		now, mac := strconv.FormatInt(time.Now().Unix(), 10), hmac.New(sha256.New, []byte(h.Secret))
		mac.Write(append([]byte(now+"."), body...))
		req.Header.Set("Holdfast-Timestamp", now)
		req.Header.Set("Holdfast-Signature", fmt.Sprintf("sha256=%x", mac.Sum(nil)))
	}
	resp, err := client.Do(req)
	if op := (*net.OpError)(nil); errors.As(err, &op) {
		return fmt.Errorf("the webhook cannot be reached (%s failed)", op.Op)
	}
	if err != nil {
		return errors.New("the webhook gave no valid answer in time: check its address and its certificate")
	}
	_ = resp.Body.Close() // it may repeat the URL
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the webhook answered with status %d", resp.StatusCode)
	}
	return nil
}

// escaper keeps an error text from mentioning people, or from posing as another line.
var escaper = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "\n", " ")

func text(d failures.Digest) string {
	var lines []string
	for _, n := range d.Events {
		line := n.Text
		if n.Owner != "" {
			line += " (owner: " + n.Owner + ")"
		}
		lines = append(lines, escaper.Replace(strings.TrimSpace(line+" "+n.Link)))
	}
	if d.More > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", d.More))
	}
	return strings.Join(lines, "\n")
}
