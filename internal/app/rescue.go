package app

import (
	"encoding/json"
	"errors"
	"iter"
	"os"

	"github.com/holdfast-mq/holdfast/broker"
	"github.com/holdfast-mq/holdfast/triage"
)

// rescue implements readcost.Rescue.
func (cfg Config) rescue(messages iter.Seq2[*broker.Stored, error]) (path string, err error) {
	file, err := createRescueFile(cfg.RescueDir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	lines := json.NewEncoder(file)
	lines.SetEscapeHTML(false)
	for m, err := range messages {
		if err == nil {
			err = lines.Encode(triage.NewEntry(m, triage.Detail{Headers: true, Body: true}))
		}
		if err != nil {
			return file.Name(), err
		}
	}
	return file.Name(), file.Sync()
}

// createRescueFile falls back on the temporary folder.
func createRescueFile(dir string) (*os.File, error) {
	const pattern = "holdfast-dropped-*.jsonl"
	if dir != "" && os.MkdirAll(dir, 0o700) == nil {
		if file, err := os.CreateTemp(dir, pattern); err == nil {
			return file, nil
		}
	}
	return os.CreateTemp("", pattern)
}
