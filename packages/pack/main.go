// Command pack builds the wheel and the npm packages for one platform, and prints their paths. Run it in the root of the tree.
// make packages, make release and pip all use it. The same input gives the same bytes.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

const module = "github.com/holdfast-mq/holdfast"

// fileTime is fixed, and late enough for a zip file.
var fileTime = time.Date(2020, time.January, 1, 0, 0, 0, 0, time.UTC)

// platform has the names of a Go target in pip and in npm.
type platform struct{ wheelTag, nodeOS, nodeCPU string }

// The binaries of a release are static, so they run with any C library. Go 1.27 needs macOS 13.
var platforms = map[string]platform{
	"linux/amd64":   {wheelTag: "manylinux2014_x86_64.musllinux_1_1_x86_64", nodeOS: "linux", nodeCPU: "x64"},
	"linux/arm64":   {wheelTag: "manylinux2014_aarch64.musllinux_1_1_aarch64", nodeOS: "linux", nodeCPU: "arm64"},
	"darwin/amd64":  {wheelTag: "macosx_13_0_x86_64", nodeOS: "darwin", nodeCPU: "x64"},
	"darwin/arm64":  {wheelTag: "macosx_13_0_arm64", nodeOS: "darwin", nodeCPU: "arm64"},
	"windows/amd64": {wheelTag: "win_amd64", nodeOS: "win32", nodeCPU: "x64"},
	"windows/arm64": {wheelTag: "win_arm64", nodeOS: "win32", nodeCPU: "arm64"},
}

type file struct {
	name       string
	content    []byte
	executable bool
}

func (f file) mode() os.FileMode {
	if f.executable {
		return 0o755
	}
	return 0o644
}

type options struct{ version, target, binary, notices, only, out string }

// contents are what both languages pack.
type contents struct {
	platform
	version         string // without the v
	binary, licence file
	notices         []file // one or none
}

func main() {
	log.SetFlags(0)
	var o options
	flag.StringVar(&o.version, "version", "v0.0.0-dev.0", "the version, such as v1.2.3 or v1.2.3-rc.1")
	flag.StringVar(&o.target, "target", runtime.GOOS+"/"+runtime.GOARCH, "the platform")
	flag.StringVar(&o.binary, "binary", "", "the `path` of a holdfast for that platform, instead of building one")
	flag.StringVar(&o.notices, "notices", "", "the `path` of the licences of all that is in the binary")
	flag.StringVar(&o.only, "only", "", "python or node; default both")
	flag.StringVar(&o.out, "out", "bin/packages", "the folder for the files")
	flag.Parse()
	if err := o.run(); err != nil {
		log.Fatal("pack: ", err)
	}
}

func (o options) run() error {
	builders := map[string][]func(contents) (file, error){
		"": {wheel, npmLibrary, npmBinary}, "python": {wheel}, "node": {npmLibrary, npmBinary},
	}[o.only]
	if builders == nil {
		return fmt.Errorf("-only must be python or node, not %q", o.only)
	}
	c, err := o.gather()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(o.out, 0o755); err != nil {
		return err
	}
	for _, build := range builders {
		packed, err := build(c)
		if err != nil {
			return err
		}
		path := filepath.Join(o.out, packed.name)
		if err := os.WriteFile(path, packed.content, packed.mode()); err != nil {
			return err
		}
		fmt.Println(path)
	}
	return nil
}

func (o options) gather() (contents, error) {
	c := contents{platform: platforms[o.target], version: strings.TrimPrefix(o.version, "v")}
	if c.wheelTag == "" {
		return c, fmt.Errorf("there are no packages for %s", o.target)
	}
	if o.binary == "" && c.nodeOS == "linux" { // Go's defaults may link this machine's C library
		tag, _, _ := strings.Cut(c.wheelTag, ".")
		c.wheelTag = strings.Replace(tag, "manylinux2014", "linux", 1)
	}
	binary, binaryErr := o.readOrBuildBinary()
	c.binary = file{name: "bin/holdfast", content: binary, executable: true}
	if c.nodeOS == "win32" {
		c.binary.name += ".exe"
	}
	licence, licenceErr := os.ReadFile("LICENSE")
	c.licence = file{name: "LICENSE", content: licence}
	if err := errors.Join(binaryErr, licenceErr); err != nil || o.notices == "" {
		return c, err
	}
	notices, err := os.ReadFile(o.notices)
	c.notices = []file{{name: "THIRD-PARTY-NOTICES", content: notices}}
	return c, err
}

// readOrBuildBinary sets no flag of the compiler, so that it shares Go's cache with make build.
func (o options) readOrBuildBinary() ([]byte, error) {
	if o.binary != "" {
		return os.ReadFile(o.binary)
	}
	dir, err := os.MkdirTemp("", "holdfast-pack")
	if err != nil {
		return nil, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	path := filepath.Join(dir, "holdfast")
	system, arch, _ := strings.Cut(o.target, "/")
	cmd := exec.Command("go", "build", "-ldflags=-s -w -X "+module+"/cmd/holdfast/cli.version="+o.version, "-o", path, "./cmd/holdfast")
	cmd.Env = append(os.Environ(), "GOOS="+system, "GOARCH="+arch)
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		return nil, fmt.Errorf("building holdfast: %w", err)
	}
	return os.ReadFile(path)
}

// readSources names the files relative to dir.
func readSources(dir string, patterns ...string) (files []file, err error) {
	tree := os.DirFS(dir)
	for _, pattern := range patterns {
		names, _ := fs.Glob(tree, pattern) // the patterns are constants
		if len(names) == 0 {
			return nil, fmt.Errorf("%s has no %s", dir, pattern)
		}
		for _, name := range names {
			content, err := fs.ReadFile(tree, name)
			if err != nil {
				return nil, err
			}
			files = append(files, file{name: name, content: content})
		}
	}
	return files, nil
}

func under(folder string, files ...file) (moved []file) {
	for _, f := range files {
		f.name = folder + f.name
		moved = append(moved, f)
	}
	return moved
}
