package main

import (
	"errors"
	"log"
	"os"
	"path/filepath"
)

// languagePackages writes the wheel and the npm packages of a program.
func (r release) languagePackages(p program) error {
	dir, err := os.MkdirTemp("", "holdfast-release")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	binary := filepath.Join(dir, "binary")
	notices := filepath.Join(dir, "notices")
	if err := errors.Join(os.WriteFile(binary, p.binary, 0o600), os.WriteFile(notices, p.notices, 0o600)); err != nil {
		return err
	}
	thisMachine := []string{"GOOS=", "GOARCH="}
	written, err := run(thisMachine, "go", "run", "./packages/pack",
		"-version", r.tag, "-target", p.os+"/"+p.arch, "-binary", binary, "-notices", notices, "-out", r.out)
	log.Printf("%s", written)
	return err
}
