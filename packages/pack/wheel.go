package main

import (
	"archive/zip"
	"bytes"
	"cmp"
	"compress/flate"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/crc32"
	"regexp"
	"slices"
	"strings"
)

const wheelMetadata = `Metadata-Version: 2.1
Name: holdfast-mq
Version: %s
Summary: Message handlers with retries, holds and parking
License: Apache-2.0
Project-URL: Documentation, https://` + module + `/blob/main/docs/consume/python.md
Requires-Python: >=3.15
`

var preRelease = regexp.MustCompile(`^(alpha|beta|rc|dev)\.?(\d*)$`)

// pythonVersion follows PEP 440. A pre-release that has no form there becomes a local label.
func pythonVersion(version string) string {
	number, suffix, _ := strings.Cut(version, "-")
	if suffix == "" {
		return number
	}
	m := preRelease.FindStringSubmatch(suffix)
	if m == nil {
		return number + ".dev0+" + strings.ToLower(suffix)
	}
	return number + map[string]string{"alpha": "a", "beta": "b", "rc": "rc", "dev": ".dev"}[m[1]] + cmp.Or(m[2], "0")
}

func wheel(c contents) (file, error) {
	sources, err := readSources("packages/python", "holdfast_mq/*.py", "holdfast_mq/py.typed")
	if err != nil {
		return file{}, err
	}
	version := pythonVersion(c.version)
	name := "holdfast_mq-" + version
	info := name + ".dist-info/"
	description := []byte("Wheel-Version: 1.0\nGenerator: holdfast\nRoot-Is-Purelib: false\n")
	for tag := range strings.SplitSeq(c.wheelTag, ".") {
		description = fmt.Appendf(description, "Tag: py3-none-%s\n", tag)
	}
	files := slices.Concat(sources, under("holdfast_mq/", c.binary), under(info, c.notices...), under(info,
		c.licence,
		file{name: "METADATA", content: fmt.Appendf(nil, wheelMetadata, version)},
		file{name: "WHEEL", content: description},
		file{name: "entry_points.txt", content: []byte("[console_scripts]\nholdfast = holdfast_mq._binary:main\n")},
	))
	content, err := zipped(append(files, record(info+"RECORD", files)))
	return file{name: name + "-py3-none-" + c.wheelTag + ".whl", content: content}, err
}

func record(name string, files []file) file {
	var lines []byte
	for _, f := range files {
		sum := sha256.Sum256(f.content)
		lines = fmt.Appendf(lines, "%s,sha256=%s,%d\n", f.name, base64.RawURLEncoding.EncodeToString(sum[:]), len(f.content))
	}
	return file{name: name, content: append(lines, name+",,\n"...)}
}

func zipped(files []file) ([]byte, error) {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, f := range files {
		if err := addEntry(w, f); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return b.Bytes(), err
}

// addEntry writes the sizes before the content. CreateHeader would put them into a data descriptor, which PyPI refuses.
func addEntry(w *zip.Writer, f file) error {
	var compressed bytes.Buffer
	deflater, _ := flate.NewWriter(&compressed, flate.DefaultCompression) // only a wrong level fails
	_, err := deflater.Write(f.content)
	if err := errors.Join(err, deflater.Close()); err != nil {
		return err
	}
	const versionWithDeflate = 20
	h := &zip.FileHeader{
		Name: f.name, Method: zip.Deflate, CreatorVersion: versionWithDeflate, ReaderVersion: versionWithDeflate,
		CRC32: crc32.ChecksumIEEE(f.content), CompressedSize64: uint64(compressed.Len()), UncompressedSize64: uint64(len(f.content)),
	}
	h.SetModTime(fileTime) //nolint:staticcheck // CreateRaw ignores the field Modified
	h.SetMode(f.mode())
	part, err := w.CreateRaw(h)
	if err == nil {
		_, err = compressed.WriteTo(part)
	}
	return err
}
