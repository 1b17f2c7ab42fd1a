package rotation

import "testing"

func TestLatest_keeps_the_last_good_URL(t *testing.T) {
	const first, second = "amqps://u:1@a/v", "amqps://u:2@a/v"
	var file string
	Track(first, func() (string, error) { return file, nil })
	for _, file = range []string{second, "", "amqps://u:3", "amqps://u:3@other/v", "amqp://u:3@a/v"} {
		if got := Latest(first); got != second {
			t.Errorf("with %q in the file: %s", file, got)
		}
	}
}

func FuzzTokenExpiry(f *testing.F) {
	f.Add("a.eyJleHAiOjF9.c")
	f.Fuzz(func(t *testing.T, password string) {
		if at, expires := TokenExpiry(password); !expires && !at.IsZero() {
			t.Errorf("a password expires at %v", at)
		}
	})
}
