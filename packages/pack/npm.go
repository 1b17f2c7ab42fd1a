package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
)

// npmLibrary is the same for all platforms. It does not depend on their packages: while those are unpublished, npm would
// fetch whatever a stranger has put under their names.
func npmLibrary(c contents) (file, error) {
	files, err := readSources("packages/node", "package.json", "*.d.ts", "lib/*.js")
	if err != nil {
		return file{}, err
	}
	// Encoding it anew would reorder its exports, whose order matters.
	files[0].content = bytes.Replace(files[0].content, []byte(`"0.0.0"`), fmt.Appendf(nil, "%q", c.version), 1)
	return tarball("holdfast-mq-"+c.version, append(files, c.licence))
}

func npmBinary(c contents) (file, error) {
	name := "holdfast-mq-" + c.nodeOS + "-" + c.nodeCPU
	manifest, err := json.MarshalIndent(map[string]any{
		"name": name, "version": c.version, "description": "The binary of holdfast-mq", "license": "Apache-2.0", "homepage": "https://" + module,
		"os": []string{c.nodeOS}, "cpu": []string{c.nodeCPU}, "bin": map[string]string{"holdfast": c.binary.name}, "preferUnplugged": true,
	}, "", "  ")
	if err != nil {
		return file{}, err
	}
	return tarball(name+"-"+c.version, append([]file{{name: "package.json", content: manifest}, c.binary, c.licence}, c.notices...))
}

func tarball(name string, files []file) (file, error) {
	var b bytes.Buffer
	compressed := gzip.NewWriter(&b)
	w := tar.NewWriter(compressed)
	for _, f := range under("package/", files...) {
		if err := w.WriteHeader(&tar.Header{Name: f.name, Mode: int64(f.mode()), Size: int64(len(f.content)), ModTime: fileTime}); err != nil {
			return file{}, err
		}
		if _, err := w.Write(f.content); err != nil {
			return file{}, err
		}
	}
	err := errors.Join(w.Close(), compressed.Close())
	return file{name: name + ".tgz", content: b.Bytes()}, err
}
