package compat

import (
	"archive/zip"
	"bytes"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const listNodeExports = `for (const name of Object.keys(require("./node"))) console.log("node export", name)`

func needInterpreter(t *testing.T, name string) {
	if _, err := exec.LookPath(name); err != nil {
		testenv.Skip(t, name, "it is not installed")
	}
}

// packageFacts describes the packages for Python and Node. They pass their settings on to consume, whose facts cover those.
func (tr *tree) packageFacts(t *testing.T) facts {
	needInterpreter(t, "python3")
	needInterpreter(t, "node")
	dir := filepath.Join(tr.dir, "packages")
	f := typeScriptFacts(t, read(t, dir, "node/index.d.ts"))
	maps.Copy(f, parseFacts(tool(t, dir, "node", "-e", listNodeExports)))
	maps.Copy(f, parseFacts(tool(t, filepath.Join(dir, "python"), "python3", "-B", "-c", read(t, "testdata/describe/describe.py"))))
	return f
}

// writePackages packs the source of both packages, and the programs that use them.
func (tr *tree) writePackages(t *testing.T, file string) {
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	must(t, archive.AddFS(os.DirFS("testdata/programs")))
	dir := filepath.Join(tr.dir, "packages")
	for name := range strings.FieldsSeq(tool(t, dir, "git", "ls-files", "python/holdfast_mq", "node/lib", "node/package.json")) {
		w, err := archive.Create(name)
		must(t, err)
		_, err = w.Write([]byte(read(t, dir, name)))
		must(t, err)
	}
	must(t, archive.Close())
	write(t, file, packed.String())
}

// runReleasedPrograms runs a release's programs on this tree's command. With the release's own packages, that tests the
// protocol. With this tree's, it tests their API.
func (tr *tree) runReleasedPrograms(t *testing.T, from string) {
	archive, err := zip.OpenReader(filepath.Join(from, "packages.zip"))
	must(t, err)
	released := t.TempDir()
	must(t, errors.Join(os.CopyFS(released, archive), archive.Close()))
	for interpreter, program := range map[string]string{"python3": "program.py", "node": "program.js"} {
		for version, packages := range map[string]string{"released": released, "current": filepath.Join(tr.dir, "packages")} {
			t.Run(filepath.Base(from)+"_"+program+"_with_the_"+version+"_package", func(t *testing.T) {
				t.Parallel()
				tr.runProgram(t, interpreter, filepath.Join(released, program), packages)
			})
		}
	}
	if _, err := os.Stat(filepath.Join(released, "outbox.sql")); err == nil { // from 0.0.8 on
		tr.runReleasedRelays(t, filepath.Base(from), released)
	}
	requests := filepath.Join(released, "requests.js")
	if _, err := os.Stat(requests); err != nil { // before 0.0.7
		return
	}
	for version, packages := range map[string]string{"released": released, "current": filepath.Join(tr.dir, "packages")} {
		t.Run(filepath.Base(from)+"_requests.js_with_the_"+version+"_package", func(t *testing.T) {
			t.Parallel()
			tr.runRequests(t, requests, packages)
		})
	}
}

// runReleasedRelays runs the programs whose sidecar publishes their outbox. Each ends when its handler has got the row of outbox.sql.
func (tr *tree) runReleasedRelays(t *testing.T, release, released string) {
	const runScript = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript(sys.argv[2])"
	for interpreter, program := range map[string]string{"python3": "relay.py", "node": "relay.js"} {
		for version, packages := range map[string]string{"released": released, "current": filepath.Join(tr.dir, "packages")} {
			t.Run(release+"_"+program+"_with_the_"+version+"_package", func(t *testing.T) {
				t.Parallel()
				needInterpreter(t, "python3")
				needInterpreter(t, interpreter)
				database := filepath.Join(t.TempDir(), "shop.db")
				env := []string{
					"HOLDFAST_BROKER=" + natsWith(t), "HOLDFAST_BINARY=" + tr.binary, "SHOP_DATABASE=sqlite:" + database,
					"PYTHONDONTWRITEBYTECODE=1", "PYTHONPATH=" + filepath.Join(packages, "python"), "PACKAGE=" + filepath.Join(packages, "node"),
				}
				start(t, env, tr.binary, "migrate", "--store", "sqlite:"+database).exits(0)
				tool(t, released, "python3", "-c", runScript, database, read(t, released, "outbox.sql"))
				start(t, env, interpreter, filepath.Join(released, program)).exits(0, "the handler got: from the outbox")
			})
		}
	}
}

// runRequests runs a program that checks its own replies. Only RabbitMQ has them.
func (tr *tree) runRequests(t *testing.T, program, packages string) {
	needInterpreter(t, "node")
	rabbit := testenv.Need(t, "rabbitmq4")
	env := []string{
		"HOLDFAST_BROKER=" + rabbit.VHost(t), "HOLDFAST_MANAGEMENT=" + rabbit.ManagementURL, "HOLDFAST_BINARY=" + tr.binary,
		"PACKAGE=" + filepath.Join(packages, "node"), "NODE_PATH=" + tr.libraries(t, "node", "node_modules"),
	}
	start(t, env, "node", program).exits(0, "every caller has its answer", "parked 1, discarded 1")
}

// libraries returns the folder with what the released programs need, such as pydantic and NestJS.
func (tr *tree) libraries(t *testing.T, language, pattern string) string {
	where := exec.CommandContext(t.Context(), "scripts/libraries", "where", language)
	where.Dir = tr.dir
	where.Env = append(os.Environ(), "HOLDFAST_LIBRARIES=test/packages/testdata")
	home, _ := where.Output() // then nothing is found
	found, _ := filepath.Glob(filepath.Join(strings.TrimSpace(string(home)), pattern))
	if len(found) == 0 {
		testenv.Skip(t, "packages", "their tests' libraries are not in the cache (scripts/setup packages)")
	}
	return found[0]
}

func (tr *tree) runProgram(t *testing.T, interpreter, program, packages string) {
	needInterpreter(t, interpreter)
	env := []string{
		"HOLDFAST_BROKER=" + natsWith(t, "outage", "retry", "busy", "hold", "park", "malformed", "discard", "done"), "HOLDFAST_BINARY=" + tr.binary,
		"PYTHONDONTWRITEBYTECODE=1", "PACKAGE=" + filepath.Join(packages, "node"),
	}
	if interpreter == "python3" {
		env = append(env, "PYTHONPATH="+filepath.Join(packages, "python")+string(filepath.ListSeparator)+tr.libraries(t, "python", "venv/lib/*/site-packages"))
	}
	p := start(t, env, interpreter, program)
	p.exits(0, "parked 2, discarded 1")
	if got, want := read(t, p.cmd.Dir, "calls.txt"), read(t, filepath.Dir(program), "calls.txt"); got != want {
		t.Errorf("the handlers got\n%swant\n%s", got, want)
	}
	start(t, env, tr.binary, "export", natsQueue, "--no-store").exits(0,
		"the card was declined", "its cause", "declined cards", filepath.Base(program), "it has no amount", "1.43.0")
}
