package triage

import (
	"encoding/json"
	"errors"
	"iter"
	"log/slog"
	"os"

	"github.com/holdfast-mq/holdfast/broker"
)

// RescueTo returns a [broker.Rescue] that writes a new file in dir, for [Import]. Only its owner may read it.
// If dir is empty or cannot be written, the file is in the temporary folder.
func RescueTo(dir string) broker.Rescue {
	return func(messages iter.Seq2[*broker.Stored, error]) (string, error) { return writeRescueFile(dir, messages) }
}

// defaultRescue also logs the file, because some operations return no [Outcome] that could name it.
func defaultRescue(messages iter.Seq2[*broker.Stored, error]) (path string, err error) {
	path, err = writeRescueFile("", messages)
	if err == nil {
		slog.Error("holdfast: a scan has made the broker drop messages; import this file to put them back", "file", path)
	}
	return path, err
}

func writeRescueFile(dir string, messages iter.Seq2[*broker.Stored, error]) (path string, err error) {
	file, err := createRescueFile(dir)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	lines := json.NewEncoder(file)
	lines.SetEscapeHTML(false)
	for m, err := range messages {
		if err == nil {
			err = lines.Encode(NewEntry(m, Detail{Headers: true, Body: true}))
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
