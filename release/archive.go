package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
)

// documents returns the files that ship with every binary.
func (p program) documents() ([]file, error) {
	own, err := os.ReadFile("LICENSE")
	return []file{{"LICENSE", 0o644, own}, {"THIRD-PARTY-NOTICES", 0o644, p.notices}}, err
}

func (r release) archive(p program, help []file) error {
	files, err := p.documents()
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if p.os == "windows" {
		err := r.zip(&b, append(files, file{"holdfast.exe", 0o755, p.binary}))
		return errors.Join(err, r.write(r.name(p.target, ".zip"), b.Bytes()))
	}
	files = append(files, file{"holdfast", 0o755, p.binary})
	err = r.tar(&b, append(files, under("share/", help)...), nil)
	return errors.Join(err, r.write(r.name(p.target, ".tar.gz"), gzipped(b.Bytes())))
}

// under moves files into a folder.
func under(folder string, files []file) (moved []file) {
	for _, f := range files {
		moved = append(moved, file{folder + f.name, f.mode, f.content})
	}
	return moved
}

// tar gives the files to root, except for those in owners.
func (r release) tar(to io.Writer, files []file, owners map[string]int) error {
	w := tar.NewWriter(to)
	for _, f := range files {
		h := &tar.Header{Typeflag: tar.TypeReg, Name: f.name, Mode: f.mode, Size: int64(len(f.content)), ModTime: r.time, Uid: owners[f.name], Gid: owners[f.name]}
		if strings.HasSuffix(f.name, "/") {
			h.Typeflag = tar.TypeDir
		}
		if err := w.WriteHeader(h); err != nil {
			return err
		}
		if _, err := w.Write(f.content); err != nil {
			return err
		}
	}
	return w.Close()
}

func (r release) zip(to io.Writer, files []file) error {
	w := zip.NewWriter(to)
	for _, f := range files {
		h := &zip.FileHeader{Name: f.name, Method: zip.Deflate, Modified: r.time}
		h.SetMode(fs.FileMode(f.mode))
		part, err := w.CreateHeader(h)
		if err != nil {
			return err
		}
		if _, err := part.Write(f.content); err != nil {
			return err
		}
	}
	return w.Close()
}

func gzipped(content []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write(content) // a buffer takes everything
	_ = w.Close()
	return b.Bytes()
}
