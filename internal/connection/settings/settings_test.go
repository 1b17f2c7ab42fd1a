package settings

import (
	"strings"
	"testing"
	"time"
)

// FuzzRead checks that no file causes a panic or gets into an error.
func FuzzRead(f *testing.F) {
	for _, seed := range []string{
		"", "---", "hunter2: 1", "in: *hunter2", "in: &a {in: *a}", "all: !!int hunter2", "all: {env: hunter2}", "all: {file: hunter2}",
		"in: {hunter2: 1, hunter2: 2}", "list: [{all: hunter2}, hunter2]", "? [hunter2]", "all: 'hunter2", "%hunter2",
	} {
		f.Add(seed)
	}
	var fields Fields
	fields = Fields{
		"in":  func(v Value) { v.Fields(fields) },
		"all": func(v Value) { _, _, _, _ = v.Secret(), v.Bool(), v.Number(1, 9), v.Duration(time.Second, time.Hour) },
		"list": func(v Value) {
			for _, entry := range v.List() {
				entry.Fields(fields)
			}
		},
	}
	f.Fuzz(func(t *testing.T, content string) {
		file := File{Name: "serve.yaml", Getenv: func(string) string { return "" }}
		if err := file.Read([]byte(content), fields); err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Error(err)
		}
	})
}

// Whoever has seen the template would know such a token.
func TestASecretIsNoPlaceholder(t *testing.T) {
	file := File{Name: "serve.yaml"}
	err := file.Read([]byte("secret: ${HOLDFAST_CONSOLE_ADMIN_TOKEN}"), Fields{"secret": func(v Value) { v.Secret() }})
	if err == nil || !strings.Contains(err.Error(), "{env: NAME}") {
		t.Error(err)
	}
}
