package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/holdfast-mq/holdfast/bench/figure"
)

const resultsDir = "bench/results"

// record is the latest measurement of a part.
type record struct {
	Date     string       `json:"date"`
	Commit   string       `json:"commit"`
	Machine  string       `json:"machine"`
	Versions []string     `json:"versions"`
	Minutes  float64      `json:"minutes,omitempty"`
	Load     *machineLoad `json:"load,omitempty"`
	Commands []string     `json:"commands,omitempty"`
	Rows     []figure.Row `json:"rows"`
}

func (p part) file() string { return resultsDir + "/" + p.Name + ".json" }

func (r record) save(p part) error {
	content, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(p.file(), append(content, '\n'), 0o644)
}

// readRecord returns an empty record if the part was never measured.
func readRecord(root fs.FS, p part) (r record, err error) {
	content, err := fs.ReadFile(root, p.file())
	if errors.Is(err, fs.ErrNotExist) {
		return record{}, nil
	}
	if err == nil {
		err = json.Unmarshal(content, &r)
	}
	if err != nil {
		return record{}, fmt.Errorf("%s: %w", p.file(), err)
	}
	return r, nil
}
