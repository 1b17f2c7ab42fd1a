package main

import (
	"os"
	"path/filepath"
	"runtime"
	"time"
)

// helpFiles returns the man pages and the shells' completions, with their names below /usr/share.
// Both come from the command tree, so they always agree with --help.
func (r release) helpFiles() ([]file, error) {
	dir, err := os.MkdirTemp("", "holdfast-help")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	binary := filepath.Join(dir, "holdfast")
	if err := r.compile(target{runtime.GOOS, runtime.GOARCH}, binary); err != nil {
		return nil, err
	}
	files, err := r.manPages(filepath.Join(dir, "man"))
	if err != nil {
		return nil, err
	}
	for _, shell := range [][2]string{
		{"bash", "bash-completion/completions/holdfast"}, {"zsh", "zsh/site-functions/_holdfast"}, {"fish", "fish/vendor_completions.d/holdfast.fish"},
	} {
		script, err := run(nil, binary, "completion", shell[0])
		if err != nil {
			return nil, err
		}
		files = append(files, file{shell[1], 0o644, script})
	}
	return files, nil
}

// manPages generates the page of every command in dir, and returns them compressed.
func (r release) manPages(dir string) ([]file, error) {
	host := target{runtime.GOOS, runtime.GOARCH}
	if _, err := run(host.env(), "go", "run", "-trimpath", "./cmd/holdfast/cli/docgen", dir, r.version(), r.time.Format(time.DateOnly)); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var files []file
	for _, entry := range entries {
		page, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil {
			return nil, err
		}
		files = append(files, file{"man/man1/" + entry.Name() + ".gz", 0o644, gzipped(page)})
	}
	return files, nil
}
