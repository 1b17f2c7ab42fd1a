//go:build slow

package doctor

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

// hostileNames are texts that a tenant may put into a name. The commands need no program, only a shell
// that reads them.
var hostileNames = []string{"$(echo>seen)", "x' \"y\" $(echo>seen);`echo>seen`\n\x1b\u202e "}

// names are those that the faults are made with.
var names = []string{"orders", "work", "shop", "billing", "dlx", "dead", "bare", "gone", "later", "void", "mail", "round", "idle", "wait", "ORDERS", "theirs", "http://prometheus"}

// TestEveryRemedyCanBePasted gives everything a hostile name, and every line of
// every remedy to a shell, as a person in a hurry does.
func TestEveryRemedyCanBePasted(t *testing.T) {
	for _, stranger := range hostileNames {
		hostile := 0
		check := func(f *Facts, watches ...func(*Facts)) {
			rename(reflect.ValueOf(f).Elem(), stranger)
			for _, add := range watches { // under the queue's new name
				add(f)
			}
			for _, found := range Examine(f).Findings {
				for _, line := range found.Remedy {
					if strings.Contains(line, "seen") {
						hostile++
					}
					paste(t, found.ID, line, stranger)
				}
			}
		}
		for _, seed := range faults {
			f := healthyFacts()
			seed(f)
			check(f)
		}
		for _, seed := range otherBrokerFaults {
			f := healthyOtherBroker()
			seed(&f.Broker.Survey, &f.Broker.Survey.Sources[0])
			check(f)
		}
		for _, seed := range watchedFaults {
			check(healthyOtherBroker(), seed)
		}
		for _, c := range prometheusFaults {
			f := healthyPrometheus()
			c.seed(f.Prometheus)
			check(f)
		}
		if hostile < 15 {
			t.Errorf("only %d lines have a name: nothing is proven", hostile)
		}
	}
}

// paste runs a line in a shell that finds no program and prints the words that it
// would have given to one.
func paste(t *testing.T, id, line, stranger string) {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.Command("/bin/bash", "-c", `PATH=; command_not_found_handle() { printf '%s\0' "$@"; }; eval "$1"`, "_", line)
	cmd.Dir = dir
	out, _ := cmd.Output() // most lines are sentences, and no commands
	if _, err := os.Stat(filepath.Join(dir, "seen")); err == nil {
		t.Errorf("%s runs what a name says: %s", id, line)
	}
	for word := range strings.SplitSeq(string(out), "\x00") {
		if strings.Contains(word, "seen") && !strings.Contains(word, stranger) && !strings.Contains(word, `\$\(echo>seen\)`) {
			t.Errorf("%s breaks a name into words: %s", id, line)
		}
	}
	if strings.ContainsAny(line, "\n\x1b\u202e") {
		t.Errorf("%s: a terminal would obey %q", id, line)
	}
}

// rename puts the stranger's text before each of the names, wherever they are.
func rename(v reflect.Value, stranger string) {
	switch v.Kind() {
	case reflect.String:
		if v.CanSet() {
			v.SetString(renamed(v.String(), stranger))
		}
	case reflect.Pointer:
		if !v.IsNil() {
			rename(v.Elem(), stranger)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				rename(v.Field(i), stranger)
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			rename(v.Index(i), stranger)
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			if text, ok := v.MapIndex(key).Interface().(string); ok {
				v.SetMapIndex(key, reflect.ValueOf(renamed(text, stranger)))
			}
		}
	}
}

func renamed(s, stranger string) string {
	for _, name := range names {
		if strings.HasPrefix(s, name) {
			return stranger + s
		}
	}
	return s
}
