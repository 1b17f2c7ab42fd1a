package rotation

import (
	"encoding/base64"
	"encoding/json"
	"strings"
	"time"
)

// TokenExpiry reports whether a password is a JSON Web Token that expires, and when. It verifies nothing.
func TokenExpiry(password string) (time.Time, bool) {
	parts := strings.SplitN(password, ".", 4)
	if len(parts) != 3 {
		return time.Time{}, false
	}
	var claims struct{ Exp float64 }
	payload, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(parts[1], "="))
	if err != nil || json.Unmarshal(payload, &claims) != nil || claims.Exp <= 0 {
		return time.Time{}, false
	}
	return time.Unix(int64(claims.Exp), 0), true
}
