package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// meanings explains each environment variable that the source names. A variable that users do not set has an empty
// text, and stays out of the reference.
var meanings = map[string]string{
	"HOLDFAST_BROKER":          "default of `--broker`",
	"AMQP_URL":                 "used if `HOLDFAST_BROKER` is not set",
	"HOLDFAST_STORE":           "default of `--store`",
	"DATABASE_URL":             "used if nothing else names a database",
	"HOLDFAST_MANAGEMENT":      "default of `--management`",
	"HOLDFAST_WEBHOOK":         "default of `serve --webhook`",
	"HOLDFAST_PROMETHEUS":      "default of `--prometheus`",
	"HOLDFAST_CONFIG":          "the configuration file of `serve`. Commands that read the failure store find it there too, and `doctor` checks its brokers",
	"HOLDFAST_LISTEN":          "default of `--listen`",
	"HOLDFAST_RELEASE":         "default of `--release`",
	"HOLDFAST_ACTOR":           "your name in the audit log; default your user name. A console uses the name of your token instead",
	"HOLDFAST_TOKEN":           "the token for a console, instead of [a login](../run/access.md)",
	"HOLDFAST_SERVE_URL":       "default of `--serve`",
	"HOLDFAST_SERVE_TOKEN":     "the token with which `consume` reports to serve",
	"HOLDFAST_SIDECAR_TOKEN":   "a secret that `consume` and `try` send to an endpoint in the header `Holdfast-Token`: 16 to 256 ASCII characters, without spaces",
	"HOLDFAST_SCHEMAS":         "the schemas with which [bodies](../fix/find.md) are decoded",
	"HOLDFAST_SCHEMA_REGISTRY": "the URL of a schema registry for [bodies](../fix/find.md)",
	"HOLDFAST_ERROR_HEADER":    "default of `--error-header`",
	"HOLDFAST_ORIGIN_HEADER":   "default of `--origin-header`",
	"HOLDFAST_COUNTER_HEADER":  "default of `--counter-header`",
	"HOLDFAST_PAYLOAD_FIELD":   "default of `--payload-field`",
	"VISUAL":                   "the editor for a message's body",
	"EDITOR":                   "used if `VISUAL` is not set",
	"ComSpec":                  "the shell that starts the editor on Windows",
	"NO_COLOR":                 "turns colours off. Colours and progress appear only on terminals",
	"XDG_CONFIG_HOME":          "the folder under which logins are saved",
	"APPDATA":                  "used if `XDG_CONFIG_HOME` is not set",
	"XDG_STATE_HOME":           "the folder under which [the originals of edited messages](../fix/replay.md) and [the key of a local console](../run/access.md#local-users) are saved",
	"LOCALAPPDATA":             "used if `XDG_STATE_HOME` is not set",
	"HOME":                     "its `.config` and `.local/state` are the defaults of `XDG_CONFIG_HOME` and `XDG_STATE_HOME`",
	"GOGC":                     "as for any Go program. Without it, `consume` chooses a value",
	"GOMAXPROCS":               "as for any Go program. Without it, `consume` chooses a value",

	"HOLDFAST_CHAOS_ORDER": "", "HOLDFAST_CONTENT_ENCODING": "", "HOLDFAST_CONTENT_TYPE": "", // set for child processes
}

// variableUse finds the names of environment variables in Go source. It has three groups: a string that begins with
// HOLDFAST_, the fallback variable that may follow that string in a list, and the argument of a call such as Getenv.
var variableUse = regexp.MustCompile(`"(HOLDFAST_\w*[A-Z])"(?:, "([A-Z_]+)")?|(?:[gG]etenv|LookupEnv)\("(\w+)"\)`)

// variableRows returns a Markdown table row for each environment variable that the Go files in dirs name, with
// Holdfast's own first. It fails for a variable that meanings lacks, so that none stays undocumented.
func variableRows(source fs.FS, dirs ...string) (rows string, err error) {
	found := map[string]string{} // for each variable, a file that names it
	visit := func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.Name() == "testenv", entry.Name() == "docgen": // not part of the holdfast program
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go"), strings.HasSuffix(path, "_test.go"):
			return nil
		}
		text, err := fs.ReadFile(source, path)
		for _, use := range variableUse.FindAllStringSubmatch(string(text), -1) {
			for _, name := range use[1:] {
				found[name] = path
			}
		}
		return err
	}
	for _, dir := range dirs {
		err = errors.Join(err, fs.WalkDir(source, dir, visit))
	}
	delete(found, "") // from the groups that did not match
	otherRows := ""
	for _, name := range slices.Sorted(maps.Keys(found)) {
		meaning, known := meanings[name]
		row := fmt.Sprintf("| `%s` | %s |\n", name, meaning)
		switch {
		case !known:
			err = errors.Join(err, fmt.Errorf("%s names the variable %s: explain it in docgen/variables.go", found[name], name))
		case meaning == "": // not for users
		case strings.HasPrefix(name, "HOLDFAST_"):
			rows += row
		default:
			otherRows += row
		}
	}
	return rows + otherRows, err
}
