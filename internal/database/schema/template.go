package schema

import (
	"bytes"
	"io/fs"
	"strings"
	"text/template"
	"time"
)

// templateFS is a file system of SQL whose names are filled in as it is read.
type templateFS struct {
	files  fs.FS
	values map[string]string
}

func (t templateFS) ReadDir(name string) ([]fs.DirEntry, error) { return fs.ReadDir(t.files, name) }

func (t templateFS) Open(name string) (fs.File, error) {
	if !strings.HasSuffix(name, ".sql") {
		return t.files.Open(name)
	}
	text, err := t.render(name)
	if err != nil {
		return nil, err
	}
	return &renderedFile{Reader: bytes.NewReader(text), name: name}, nil
}

func (t templateFS) render(name string) ([]byte, error) {
	source, err := fs.ReadFile(t.files, name)
	if err != nil {
		return nil, err
	}
	tmpl, err := template.New(name).Option("missingkey=error").Parse(string(source))
	if err != nil {
		return nil, err
	}
	var out bytes.Buffer
	if err := tmpl.Execute(&out, t.values); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

// renderedFile is an in-memory file that is also its own [fs.FileInfo].
type renderedFile struct {
	*bytes.Reader
	name string
}

func (r *renderedFile) Stat() (fs.FileInfo, error) { return r, nil }
func (r *renderedFile) Close() error               { return nil }
func (r *renderedFile) Name() string               { return r.name }
func (r *renderedFile) Mode() fs.FileMode          { return 0o444 }
func (r *renderedFile) ModTime() time.Time         { return time.Time{} }
func (r *renderedFile) IsDir() bool                { return false }
func (r *renderedFile) Sys() any                   { return nil }
