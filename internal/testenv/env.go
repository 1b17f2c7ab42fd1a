package testenv

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// envFile is where scripts/services writes the addresses of the servers that it has started.
const envFile = ".services.env"

// settings holds the variables that describe the test servers. A variable in the environment overrides the one in
// [envFile].
type settings struct {
	lookup func(string) (string, bool)
	file   map[string]string
}

func (s settings) get(key string) string {
	if v, ok := s.lookup(key); ok && v != "" {
		return v
	}
	return s.file[key]
}

// currentSettings reads the file on each call, because a test that starts a server changes it.
func currentSettings() (settings, error) {
	s := settings{lookup: os.LookupEnv}
	dir, err := os.Getwd()
	if err != nil {
		return s, err
	}
	s.file, err = readEnvAbove(dir)
	return s, err
}

// readEnvAbove reads the nearest [envFile] that lies next to a go.mod, in dir or above. A nested module has no such
// file, and uses that of the module around it. A missing file is no error: it means that no server runs.
func readEnvAbove(dir string) (map[string]string, error) {
	root, ok := findUp(dir, func(d string) bool { return isFile(d, "go.mod") && isFile(d, envFile) })
	if !ok {
		return nil, nil
	}
	content, err := os.ReadFile(filepath.Join(root, envFile))
	if errors.Is(err, fs.ErrNotExist) { // it was removed since findUp saw it
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	env := parseEnv(string(content))
	// If the checkout was copied, the file still names the servers of the original. These tests must not break those.
	if env["HOLDFAST_SERVICES"] != filepath.Join(root, "scripts", "services") {
		return nil, nil
	}
	return env, nil
}

// parseEnv reads KEY=value lines. There are no quotes and no spaces in what scripts/services writes.
func parseEnv(content string) map[string]string {
	env := make(map[string]string)
	lines := bufio.NewScanner(strings.NewReader(content))
	for lines.Scan() {
		key, value, ok := strings.Cut(strings.TrimSpace(lines.Text()), "=")
		if ok && !strings.HasPrefix(key, "#") {
			env[key] = value
		}
	}
	return env
}

// packageDir returns dir relative to the module's root. go test runs each test in its package's folder, so for the
// working directory this names the package under test.
func packageDir(dir string) string {
	root, ok := findUp(dir, func(d string) bool { return isFile(d, "go.mod") })
	if !ok {
		return dir
	}
	// In a nested module, use the root of the outer one.
	if outer, ok := findUp(filepath.Dir(root), func(d string) bool { return isFile(d, "go.mod") }); ok {
		root = outer
	}
	rel, err := filepath.Rel(root, dir)
	if err != nil {
		return dir
	}
	return filepath.ToSlash(rel)
}

// findUp returns the first folder for which found is true, among dir and its parents.
func findUp(dir string, found func(string) bool) (string, bool) {
	// Resolve links, because readEnvAbove compares the result with the physical path that scripts/services has written.
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	for {
		if found(dir) {
			return dir, true
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			return "", false
		}
		dir = parent
	}
}

func isFile(dir, name string) bool {
	info, err := os.Stat(filepath.Join(dir, name))
	return err == nil && info.Mode().IsRegular()
}

// checkReachable returns an error unless a server accepts connections at the URL's address. The settings alone do not
// prove that one runs, because .services.env survives a reboot.
func checkReachable(serverURL string) error {
	u, err := url.Parse(serverURL)
	if err != nil {
		return fmt.Errorf("its URL cannot be read")
	}
	conn, err := net.DialTimeout("tcp", u.Host, 2*time.Second)
	if err != nil {
		return fmt.Errorf("nobody answers at %s", u.Host)
	}
	return conn.Close()
}
