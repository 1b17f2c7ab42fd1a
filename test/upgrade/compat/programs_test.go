//go:build servers && unix

package compat

// The release's own tests know how to run its samples, and what those must do. So they are compiled with the release's
// code, and then run in a project whose Holdfast is this tree. Only what they lack is run from here.

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const (
	module        = "github.com/holdfast-mq/holdfast"
	projectModule = "example.com/reader"
	patience      = 2 * time.Minute
)

// newProject returns a user's Go module with the release's pages and examples. Its library and its packages for Python
// and Node are this tree's. It has the release's layout, because the release's tests find their files by relative paths.
func (r *release) newProject(t *testing.T) (dir string) {
	dir = t.TempDir()
	tool(t, r.dir, "sh", "-c", `tar -cf - LICENSE README.md docs examples scripts test/packages/testdata | tar -xf - -C "$0"`, dir)
	edit := func(name, old, replacement string) {
		write(t, dir, name, strings.ReplaceAll(read(t, dir, name), old, replacement))
	}
	writeModule(t, dir, r.today)
	edit("examples/unittest/invoices/invoices_test.go", module+"/examples/", projectModule+"/examples/")

	// The libraries are this tree's too, because only those are in the cache.
	for _, name := range []string{"packages", "test/packages/testdata/node", "test/packages/testdata/python"} {
		must(t, os.RemoveAll(filepath.Join(dir, name)))
		must(t, os.Symlink(filepath.Join(r.today, name), filepath.Join(dir, name)))
	}
	// The compiler's settings go with the versions of TypeScript and NestJS.
	const compilerSettings = "examples/node/shop/tsconfig.json"
	write(t, dir, compilerSettings, read(t, r.today, compilerSettings))

	// The tutorial's producer imports an internal package, so it is no user's program. The reader builds it in the clone,
	// together with the command. So both are this tree's, and the tutorial's steps and results are the release's.
	must(t, os.RemoveAll(filepath.Join(dir, "examples/tutorial")))
	edit("docs/start/tutorial.md", "go build ", fmt.Sprintf("go build -C %q ", r.today))

	// A fixture builds the first program, which is no example, and which none of the chosen tests runs. By the second, the
	// release's tests find the root of their tree.
	for _, program := range []string{"test/manual/examples/shop/main.go", "cmd/holdfast/main.go"} {
		write(t, dir, program, "package main\n\nfunc main() {}\n")
	}
	must(t, os.Mkdir(filepath.Join(dir, "test/manual/readme"), 0o700))
	r.redirectCommand(t)
	return dir
}

// writeModule makes dir a user's module, which gets its packages from the module in the folder library.
func writeModule(t *testing.T, dir, library string) {
	version := "go " + strings.TrimSpace(tool(t, library, "go", "list", "-m", "-f", "{{.GoVersion}}"))
	write(t, dir, "go.mod", fmt.Sprintf("module %s\n%s\n", projectModule, version))
	write(t, dir, "go.work", fmt.Sprintf("%s\nuse .\nuse %q\n", version, library))
}

// commandVariable names the holdfast command that the release's tests run.
const commandVariable = "HOLDFAST_COMMAND_UNDER_TEST"

// redirectCommand makes the release's tests take their command from commandVariable, instead of building one.
func (r *release) redirectCommand(t *testing.T) {
	const file, builds = "internal/testenv/command.go", "return buildCommandOnce()"
	source := read(t, r.dir, file)
	if !strings.Contains(source, builds) {
		t.Fatalf("the release's %s no longer has %q", file, builds)
	}
	write(t, r.dir, file, strings.Replace(source, builds, fmt.Sprintf("return os.Getenv(%q), nil", commandVariable), 1))
}

func (r *release) runFirstPages(t *testing.T) []string {
	env := []string{commandVariable + "=" + testenv.Command(t)}
	return r.compileTests(t, "test/manual/readme").run(t, env,
		"TestTheTutorialWorksAsTyped", "TestTheConsumerGuideCompilesAndItsTestPasses", "TestTheGuideForCodingAgentsWorksAsTyped")
}

func (r *release) runExamples(t *testing.T) []string {
	env := serverVariables(t)
	r.needLibraries(t) // for the interpreters
	findings := r.compileTests(t, "test/manual/examples").run(t, env,
		"TestEmbedded_needs_nothing_and_leaves_nothing", "TestEverybroker_runs_where_the_flag_says", "TestOrders_does_what_its_README_says",
		"TestRabbitMQ_ends_when_each_order_is_settled", "TestSidecar_with_a_command", "TestSidecar_with_an_HTTP_endpoint", "TestWorkers_run_as_typed")
	tool(t, r.project, "go", "test", "./examples/...")
	return findings
}

func (r *release) runPackages(t *testing.T) []string {
	env := serverVariables(t)
	r.needLibraries(t)
	tests := r.compileTests(t, "test/packages")
	findings := tests.run(t, env,
		"TestThePythonProgramOfTheREADMERunsOnEachBroker", "TestTheFirstHandlerGetsTheFirstPublish", "TestTheOtherSamplesOfThePages",
		"TestJoinedSamples_make_a_safe_service", "TestJoinedSamples_take_ids_from_the_body", "TestDatabaseDrivers",
		"TestNestJSAsOnThePage", "TestNestJSExample", "TestPythonShopBillsEachOrderOnce", "TestFrameworks")

	// HOLDFAST_BINARY lets a user pair the release's packages with this tree's command.
	env = append(env, "HOLDFAST_MUTATED_PACKAGES="+filepath.Join(r.dir, "packages"))
	for _, finding := range tests.run(t, env, "TestTheOtherSamplesOfThePages") {
		findings = append(findings, "with the release's packages, "+finding)
	}
	return findings
}

func (r *release) needLibraries(t *testing.T) {
	for _, language := range []string{"python", "node"} {
		dir := tool(t, r.today, "env", "HOLDFAST_LIBRARIES=test/packages/testdata", "scripts/libraries", "where", language)
		if _, err := os.Stat(strings.TrimSpace(dir)); err != nil {
			testenv.Skip(t, "packages", "their tests' libraries are not in the cache (scripts/setup packages)")
		}
	}
}

// serverVariables gives the release's tests this tree's servers and command. Some of them name no management API, so a
// script does, or the command would try the default port.
func serverVariables(t *testing.T) []string {
	rabbit := testenv.Need(t, "rabbitmq4")
	postgres := testenv.NeedPostgres(t)
	script := fmt.Sprintf("#!/bin/sh\nexport HOLDFAST_MANAGEMENT=%q\nexec %q \"$@\"\n", rabbit.ManagementURL, testenv.Command(t))
	return []string{
		commandVariable + "=" + write(t, t.TempDir(), "holdfast", script),
		"HOLDFAST_RABBITMQ4_URL=" + rabbit.URL, "HOLDFAST_RABBITMQ4_MANAGEMENT_URL=" + rabbit.ManagementURL, "HOLDFAST_POSTGRES=" + postgres.URL,
	}
}

var testResult = regexp.MustCompile(`(?m)^ *--- .*`)

// releasedTests are the tests of one package of the release.
type releasedTests struct {
	binary string
	dir    string // the package's place in the project
}

func (r *release) compileTests(t *testing.T, pkg string) releasedTests {
	binary := filepath.Join(t.TempDir(), "tests")
	tool(t, r.dir, "go", "test", "-c", "-vet=off", "-tags=servers,slow", "-ldflags=-s", "-o", binary, "./"+pkg)
	return releasedTests{binary, filepath.Join(r.project, pkg)}
}

// leftOut are the subtests that need Kafka, that run no program of the user docs, or that run one for a second time.
const leftOut = "/^kafka$|^TestFrameworks$/sqlalchemy|^TestFrameworks$/nestjs|^TestNestJSExample$/^rabbitmq$"

// run has a finding for each test that does not pass in full.
func (tests releasedTests) run(t *testing.T, env []string, names ...string) (findings []string) {
	cmd := exec.CommandContext(t.Context(), tests.binary, "-test.v", "-test.run=^("+strings.Join(names, "|")+")$", "-test.skip="+leftOut)
	cmd.Dir = tests.dir
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.CombinedOutput()
	for _, name := range names {
		if !strings.Contains(string(out), "\n--- PASS: "+name+" (") || strings.Contains(string(out), "--- SKIP: "+name+"/") {
			findings = append(findings, "the release's "+name+" does not pass")
		}
	}
	if len(findings) > 0 || err != nil {
		t.Logf("%v\n%s", err, out)
		return append(findings, "the release's tests fail")
	}
	t.Logf("%s", strings.Join(testResult.FindAllString(string(out), -1), "\n"))
	return nil
}

// runFirstConsumers runs the Go programs of the README and of the first guide, which the release's tests only compile.
func (r *release) runFirstConsumers(t *testing.T) []string {
	rabbit := testenv.Need(t, "rabbitmq4")
	for page, queue := range map[string]string{"README.md": "shop/orders", "docs/consume/go.md": "orders"} {
		dir := t.TempDir()
		tool(t, r.project, "go", "build", "-ldflags=-s", "-o", dir+"/consumer", write(t, dir, "main.go", r.sampleWith(t, page, "func main()")))
		sh := shell(t, dir, "HOLDFAST_BROKER="+rabbit.VHost(t), "HOLDFAST_MANAGEMENT="+rabbit.ManagementURL)
		publish := "holdfast publish --declare --queue " + queue + " --body "
		sh.Run(testenv.ExitOK, []string{"mkdir invoices", publish + `'{"ID":1,"Cents":500}'`, publish + `'{"ID":2,"Cents":-5}'`})
		stop := sh.Start("exec ./consumer")
		testenv.Eventually(t, patience, "the program of "+page+" parks an order", func() bool {
			out, _ := sh.Try("holdfast parked " + queue)
			return strings.Contains(out, "negative amount")
		})
		stop()
		sh.Run(testenv.ExitOK, []string{"holdfast parked " + queue}, "1 failed, 0 retrying, 0 waiting")
		if page == "README.md" {
			sh.Run(testenv.ExitOK, []string{"cat invoices/*"}, "500", "!-5")
		}
	}
	return nil
}

// shell takes lines of a script as its arguments. It has this tree's command, and inherits no address and no login.
func shell(t *testing.T, dir string, variables ...string) testenv.CLI {
	bin := t.TempDir()
	_, err := testenv.LinkCommand(bin)
	must(t, err)
	return testenv.CLI{T: t, Patience: patience, Command: func(ctx context.Context, lines ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, "sh", "-euc", strings.Join(lines, "\n"))
		cmd.Dir = dir
		cmd.Env = slices.Concat([]string{"HOME=" + dir, "PATH=" + bin + ":" + os.Getenv("PATH")}, variables)
		return cmd
	}}
}

// checkProtocol begins a conversation with the sidecar, as the release's page describes it.
func (r *release) checkProtocol(t *testing.T) []string {
	first := r.sampleWith(t, "docs/reference/formats.md", `"protocol":2,`)
	first = strings.Replace(first, `"pid":7`, fmt.Sprint(`"pid":`, os.Getpid()), 1)
	sh := shell(t, t.TempDir(), "HOLDFAST_BROKER=embedded:broker", "FIRST="+first)
	out, _ := sh.Try("holdfast publish --queue orders --declare --body {}", "mkfifo answers",
		`{ echo "$FIRST"; grep -m 1 attached answers 3>&1 >&2; } | holdfast consume --stdio >answers`) // 3 keeps stdin open
	if !strings.Contains(out, `{"attached":true}`) {
		return []string{"the first line is refused: " + out}
	}
	return nil
}
