//go:build slow

package bodies

import (
	"bytes"
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/internal/message/content"
	"github.com/holdfast-mq/holdfast/internal/testenv"
)

func python(t *testing.T, args ...string) []byte {
	t.Helper()
	sources, err := filepath.Abs("testdata")
	must(t, err)
	where := exec.CommandContext(t.Context(), "../../../scripts/libraries", "where", "python")
	where.Env = append(os.Environ(), "HOLDFAST_LIBRARIES="+sources)
	out, err := where.Output()
	home := strings.TrimSpace(string(out))
	if _, missing := os.Stat(home); cmp.Or(err, missing) != nil {
		testenv.Skip(t, "libraries for python", "they are not in the cache (scripts/setup libraries)")
	}
	cmd := exec.CommandContext(t.Context(), filepath.Join(home, "venv/bin/python"), append([]string{filepath.Join(home, "bodies.py")}, args...)...)
	cmd.Stderr = t.Output()
	out, err = cmd.Output()
	must(t, err)
	return out
}

func TestPython_writes_the_bodies_and_reads_the_edits(t *testing.T) {
	dir := t.TempDir()
	var cases []struct {
		Type, Filter, Old, New string
		Body                   []byte
	}
	must(t, json.Unmarshal(python(t, "write", dir), &cases))
	schemas, err := content.WithSchemaFiles(nil, "testdata/python/order.avsc:"+filepath.Join(dir, "shop.pb"))
	must(t, err)
	for i, c := range cases {
		m := &broker.Stored{Message: &broker.Message{Type: c.Type, Body: c.Body, Formats: schemas}}
		text := content.Decode(m.Message).Text
		if !selection(t, c.Filter).Match(m, time.Now()) || selection(t, "-("+c.Filter+")").Match(m, time.Now()) {
			t.Errorf("%s is wrong about %s", c.Filter, text)
		}
		edited, err := content.Encode(m.Message, bytes.Replace(text, []byte(c.Old), []byte(c.New), 1), nil)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), edited, 0o600))
	}
	python(t, "read", dir)
}
