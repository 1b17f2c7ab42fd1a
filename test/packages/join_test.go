//go:build servers && unix

package packages

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// golang uses a Python project only for its command.
var golang = language{name: "go", extension: ".go", command: python.command}

// An edit is a change that a reader makes to the joined samples. It has a pattern and its replacement for each language that it changes.
type edit map[language][2]string

var (
	// moreConcurrency lets the handlers fill the pool of each language.
	moreConcurrency = edit{
		golang: {`Concurrency: 4,`, `Concurrency: 16,`},
		python: {`concurrency=4\b`, `concurrency=16`},
		node:   {`concurrency: 4\b`, `concurrency: 16`},
	}

	// idsFromTheBody gives the inbox an id from the body, as the pages advise for a producer that sets none.
	idsFromTheBody = edit{
		golang: {`("order\.(\w+)": +)(inbox\.Handle\(.*\))`, `${1}withEventID("$2", $3)`},
		python: {`"shop\.order\.(\w+)", inbox=\w+`, `$0, inbox_id=lambda order: event_id(order, "$1")`},
		node:   {`"shop\.order\.(\w+)", inbox: \w+`, `$0, inboxId: (order) => eventId(order, "$1")`},
	}

	// kindsInTheBody chooses the code for a message of billing by a field of its body, because its producer sets no type.
	kindsInTheBody = []edit{{
		golang: {`holdfast\.ByType`, `byKind`},
		python: {`(?m)^app\.run\(\)`, `@app.handler("shop/billing", inbox=billing, inbox_id=lambda body: event_id(Order(id=body["id"]), body["kind"]))
def by_kind(session, body: dict) -> None:
    {"shop.order.placed": bill, "shop.order.refunded": refund}[body["kind"]](session, Order(id=body["id"]))

$0`},
		node: {`const fromShop = .*\n`, `$0
const kinds = {};
app.handler("shop/billing", { ...fromShop, body: "json", inbox: billing, inboxId: (order) => eventId(order, order.kind) }, (db, order) => kinds[order.kind](db, order));
`},
	}, {
		node: {`app\.handler\("shop/billing", \{ \.\.\.fromShop, type: (".*?").*? \}, `, `kinds[$1] = (`},
	}}

	// shortHold lets a held message come back within a test.
	shortHold = edit{
		golang: {`Policy\{Timeout:`, `Policy{Hold: 2 * time.Second, Laps: 100, Timeout:`},
		python: {`concurrency=4\b`, `concurrency=4, hold="2s", laps=100`},
		node:   {`concurrency: 4\b`, `concurrency: 4, hold: "2s", laps: 100`},
	}

	// oneName and idsWithoutType make one id come from two places.
	oneName = edit{
		golang: {`Handle\("loyalty"`, `Handle("billing"`},
		python: {`Inbox\("loyalty"`, `Inbox("billing"`},
		node:   {`Inbox\("loyalty"`, `Inbox("billing"`},
	}
	idsWithoutType = edit{
		python: {`inbox=\w+`, `$0, inbox_id=lambda order: order.id`},
		node:   {`inbox: \w+`, `$0, inboxId: (order) => order.id`},
	}
)

func (e edit) apply(t *testing.T, l language, program string) string {
	t.Helper()
	change, applies := e[l]
	if !applies {
		return program
	}
	pattern := regexp.MustCompile(change[0])
	if !pattern.MatchString(program) {
		t.Fatalf("the samples have no %s", pattern)
	}
	return pattern.ReplaceAllString(program, change[1])
}

var (
	// partOfService finds the samples of Python and Node that make an app or add to it.
	// So a new sample with a handler joins the service by itself.
	partOfService = regexp.MustCompile(`(?m)^@?app\.(handler|use|health_?[cC]heck)\b|app = (new )?App\(`)

	newApp  = regexp.MustCompile(`(?m)^(?:const )?app = (?:new )?App\((.*?)\)(?:;.*)?\n`)
	appRuns = regexp.MustCompile(`(?m)^app\.run\(\);?\n`)
)

// joinSamples makes one program of the samples of python.md or node.md, in the page's order, and adds a second queue.
// Like a reader, it gives the first App the arguments of all, and moves app.run to the end.
func joinSamples(t *testing.T, l language) string {
	var samples string
	for _, text := range samplesOf(t, l) {
		if partOfService.MatchString(text) {
			samples += text + "\n"
		}
	}
	samples += readFile(t, "testdata/joined/more"+l.extension)
	var arguments []string
	for _, match := range newApp.FindAllStringSubmatch(samples, -1) {
		if match[1] != "" {
			arguments = append(arguments, match[1])
		}
	}
	app := "app = App(" + strings.Join(arguments, ", ") + ")\n"
	if l == node {
		app = "const app = new App({ ..." + strings.Join(arguments, ", ...") + " });\n"
	}
	first := newApp.FindStringIndex(samples)
	rest := newApp.ReplaceAllString(samples[first[1]:], "")
	rest = appRuns.ReplaceAllString(rest, "") + appRuns.FindString(rest)
	return readFile(t, "testdata/joined/yours"+l.extension) + samples[:first[0]] + app + rest
}

var goSampleMarker = regexp.MustCompile(`// from (\S+): (.+)\n`)

// buildGoService compiles a main.go together with the other samples of Go's pages, and returns the binary.
func buildGoService(t *testing.T, main string) string {
	const run = "\tmust(0, service.Run(ctx, cfg))\n"
	if !strings.Contains(main, run) {
		t.Fatalf("the program lacks %q", run)
	}
	main = strings.Replace(main, run, "\textend(ctx, &cfg, rmq, pool)\n"+run, 1)
	yours := goSampleMarker.ReplaceAllStringFunc(readFile(t, "testdata/joined/yours.go.txt"), func(marker string) string {
		match := goSampleMarker.FindStringSubmatch(marker)
		return blockWith(t, match[1], match[2])
	})
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte(main), 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "yours.go"), []byte(yours), 0o600))
	shell(t, `go build -ldflags='-s -w' -o "$1/service" "$1/main.go" "$1/yours.go"`, dir)
	return filepath.Join(dir, "service")
}

// joinedCommand returns the command line of the service that a language's pages make, after the reader's edits.
func (p *project) joinedCommand(edits ...edit) []string {
	var program string
	if p.language == golang {
		program = readFile(p.t, "../../examples/orders/main.go")
	} else {
		program = joinSamples(p.t, p.language)
	}
	for _, e := range edits {
		program = e.apply(p.t, p.language, program)
	}
	if p.language == golang {
		return []string{buildGoService(p.t, program)}
	}
	return []string{filepath.Join(p.dir, p.interpreter), p.writeProgram("app"+p.extension, program)}
}
