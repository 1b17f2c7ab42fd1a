package service

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/internal/testenv"
)

const module = "github.com/holdfast-mq/holdfast"

var codeBlock = regexp.MustCompile("(?s)```(sh|go)\n(.*?)```")

func (f *fixture) shell(script string) string {
	f.Helper()
	cmd := exec.Command("sh", "-euc", script) // also runs in cleanups, when the test's context has ended
	cmd.Env = f.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		f.Fatalf("%s: %v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// hostModule makes Go fetch Holdfast from a local git repository with the files of tree.
// It shares the user's module cache, because the build cache depends on its path.
func (f *fixture) hostModule(tree string) {
	repository := f.TempDir()
	f.env = append(f.env, "TREE="+tree, "REPOSITORY="+repository, "GOWORK=off", "GOPRIVATE=github.com/holdfast-mq", "GONOSUMDB=*",
		"GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_ALLOW_PROTOCOL=file",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+repository+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module)
	// With a fixed date, the same files have the same version, and are compiled once.
	commit := f.shell(`git init -q --bare -b main "$REPOSITORY"; cd "$TREE"
		export GIT_DIR="$REPOSITORY" GIT_WORK_TREE=. GIT_AUTHOR_DATE=2020-01-01T00:00:00Z GIT_COMMITTER_DATE=2020-01-01T00:00:00Z
		git -c core.safecrlf=false add -A; git -c user.name=test -c user.email=test@example.com commit -qm snapshot; git rev-parse HEAD`)
	f.env = append(f.env, "MODULE="+module, "VERSION=v0.0.0-20200101000000-"+commit[:12])
	f.Cleanup(func() {
		f.shell(`cd "$(go env GOMODCACHE)"; chmod -Rf u+w "$MODULE@$VERSION" || true
			rm -rf "$MODULE@$VERSION" "cache/download/$MODULE/@v/$VERSION".*`)
	})
}

func TestTheREADMELeadsFromAnEmptyBrokerToAParkedMessage(t *testing.T) {
	f, bin := onRabbitMQ(t, testenv.Need(t, "rabbitmq4")), t.TempDir()
	tree, err := filepath.Abs("../..")
	f.must(err)
	readme, err := os.ReadFile(filepath.Join(tree, "README.md"))
	f.must(err)
	f.hostModule(tree)
	f.env = append(f.env, "CLONE="+tree, "GOBIN="+bin, "PATH="+bin+":"+os.Getenv("PATH"))
	t.Chdir(t.TempDir())
	_, steps, _ := strings.Cut(string(readme), "\n## Use it\n")
	var last string
	for _, block := range codeBlock.FindAllStringSubmatch(steps, -1) {
		if block[1] == "go" {
			f.must(os.WriteFile("main.go", []byte(block[2]), 0o600))
			continue
		}
		for line := range strings.Lines(block[2]) {
			if !strings.Contains(line, "Ctrl-C") {
				last = f.shell(line)
				continue
			}
			stop := f.start("sh", "-c", "exec "+line)
			f.awaitDepth("orders.parked", 1)
			f.wantText(stop(), "parked")
		}
	}
	f.wantText(last, "negative amount", "holdfast replay")

	// The README uses a clone. The same must build from a published module, which has fewer files.
	f.shell(`go mod edit -dropreplace "$MODULE" -droprequire "$MODULE"; go mod tidy; go build; go install "$MODULE/cmd/holdfast@latest"`)
	f.shell(`grep "$MODULE $VERSION" go.mod; go version -m "$GOBIN/holdfast" | grep "$VERSION"`)
}
