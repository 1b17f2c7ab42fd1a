package webhook

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// sign adds two signatures to a request's headers: Holdfast's own, and that of the Standard Webhooks specification.
func sign(h http.Header, secret, id string, body []byte) {
	now := strconv.FormatInt(time.Now().Unix(), 10)
	h.Set("Holdfast-Timestamp", now)
	h.Set("Holdfast-Signature", "sha256="+hex.EncodeToString(mac([]byte(secret), now+".", body)))
	h.Set("Webhook-Id", id)
	h.Set("Webhook-Timestamp", now)
	h.Set("Webhook-Signature", "v1,"+base64.StdEncoding.EncodeToString(mac(standardKey(secret), id+"."+now+".", body)))
}

// standardKey decodes a secret in the form of Standard Webhooks, which is whsec_ and base64. Any other secret is the
// key itself.
func standardKey(secret string) []byte {
	encoded, prefixed := strings.CutPrefix(secret, "whsec_")
	key, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(encoded, "="))
	if prefixed && err == nil && len(key) > 0 {
		return key
	}
	return []byte(secret)
}

// mac returns the HMAC-SHA256 of prefix followed by body.
func mac(key []byte, prefix string, body []byte) []byte {
	m := hmac.New(sha256.New, key)
	m.Write(append([]byte(prefix), body...))
	return m.Sum(nil)
}

// id returns the request's Webhook-Id. It is the same when the same events are sent again, so that a receiver can drop
// the duplicate.
func (r request) id() string {
	var ids []string
	for _, n := range r.events {
		ids = append(ids, n.ID, n.Incident)
	}
	return "msg_" + shortHash(ids...)
}

func shortHash(parts ...string) string {
	sum := sha256.Sum256([]byte(strings.Join(parts, "\x00")))
	return hex.EncodeToString(sum[:16])
}
